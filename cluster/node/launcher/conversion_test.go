package launcher_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/internal/task"
	"github.com/ciaocloud/ciao/cluster/node/storage"
	"github.com/ciaocloud/ciao/cluster/node/storage/local"
	"github.com/ciaocloud/ciao/internal/require"
	"github.com/ciaocloud/ciao/ssntp"
)

// directoryCeph keeps the images of file systems as directories.
type directoryCeph struct {
	*local.Driver
	staging  string
	token    atomic.Uint64
	flushing atomic.Pointer[func() error] // called when a staged image has been filled
}

func newDirectoryCeph(t *testing.T) *directoryCeph {
	images, err := local.Open(t.TempDir())
	require.NoError(t, err)
	t.Cleanup(func() { images.Close() })
	return &directoryCeph{Driver: images, staging: t.TempDir()}
}

func (d *directoryCeph) Fence(_ context.Context, _ string, token uint64) error {
	d.token.Store(token)
	return nil
}

func (d *directoryCeph) Mount(ctx context.Context, id string, _ uint64, _ string) (storage.Place, error) {
	return d.Find(ctx, id)
}

func (d *directoryCeph) Unmount(context.Context, string, string) error { return nil }
func (d *directoryCeph) Mounts() []storage.Mount                       { return nil }
func (d *directoryCeph) CheckMounts()                                  {}
func (d *directoryCeph) Writable(context.Context) error                { return nil }

func (d *directoryCeph) StageFiles(ctx context.Context, owner string, _ storage.Volume, fill func(context.Context, string) error) error {
	files := filepath.Join(d.staging, owner, "files")
	err := errors.Join(os.MkdirAll(files, 0o755), fill(ctx, files))
	if flush := d.flushing.Load(); flush != nil && err == nil {
		return (*flush)()
	}
	return err
}

func (d *directoryCeph) Commit(_ context.Context, owner, id string) error {
	return d.Exchange(id, filepath.Join(d.staging, owner))
}

func (d *directoryCeph) Drop(_ context.Context, owner string) error {
	return os.RemoveAll(filepath.Join(d.staging, owner))
}

// newConversion starts a container, and plans the conversion of its volume to Ceph.
func newConversion(t *testing.T) *journey {
	t.Parallel()
	j := newJourney(t, cluster.KindContainer)
	j.to = j.from
	j.planConversion(cluster.StorageCeph)
	return j
}

func (j *journey) planConversion(to cluster.Storage) {
	j.plan()
	j.attempt.Storage, j.attempt.MoveSet.Snapshots, j.attempt.MoveSet.Volumes[0].SizeMiB = to, nil, 1
}

// converted starts the next generation with the new copy.
func (j *journey) converted() {
	v := &j.start.Volumes[0]
	v.Storage, v.Token = j.attempt.Storage, j.attempt.Tokens[v.ID]
	j.arrive()
}

// runsWith waits until the instance runs, and checks both copies of its volume.
func (j *journey) runsWith(onDisk, inCeph string) {
	j.Helper()
	s := j.from
	s.until("it runs, and nothing is staged", func() bool {
		staged, _ := os.ReadDir(s.ceph.staging)
		return s.engine.runs(j.start.Instance) && len(staged) == 0
	})
	image, _ := s.ceph.Find(j.Context(), j.start.Volumes[0].ID)
	for name, want := range map[string]string{j.files(s)[0]: onDisk, filepath.Join(image.Directory, "file"): inCeph} {
		if got, _ := os.ReadFile(name); string(got) != want {
			j.Errorf("%s has %q, want %q", name, got, want)
		}
	}
}

func TestConversionSurvivesARestartAfterEachStep(t *testing.T) {
	j := newConversion(t)
	session := moveSteps[1:4]
	for n, written := range []string{"early", "early", lastWords} {
		j.steps(session[:n+1]...)
		if j.from.restart(); written == lastWords {
			j.steps(task.MoveRelease)
		}
		j.runsWith(written, "")
		j.from.isTidy()
		j.planConversion(cluster.StorageCeph)
	}
	complete := func() {
		j.steps(session...)
		for _, step := range []task.MoveStep{task.MoveInstall, task.MoveDrop} {
			j.from.restart()
			j.steps(step, step)
		}
		j.from.eventually("the end of its generation", func() bool { return j.from.states[j.start.Instance].State == cluster.Stopped })
		j.converted()
	}
	complete()
	j.runsWith("", lastWords)
	first := j.attempt
	j.planConversion(cluster.StorageLocal)
	complete()
	j.attempt = first // as a restored store would
	j.steps(task.MoveInstall, task.MoveDrop, task.MoveForget)
	j.runsWith(lastWords, "")
}

func TestNothingStartsOnTheOldCopy(t *testing.T) {
	j := newConversion(t)
	j.steps(moveSteps[1:5]...)
	if _, err := j.step(task.MoveRelease); !errors.Is(err, cluster.ErrConflict) || j.from.ceph.token.Load() != 2 {
		t.Errorf("releasing it: %v; the image has token %d", err, j.from.ceph.token.Load())
	}
	j.start.Generation++
	j.from.send(ssntp.Start, j.from.id.String(), j.start)
	j.from.eventually("a refusal", func() bool {
		return strings.Contains(j.from.states[j.start.Instance].Reason, "has moved to storage ceph")
	})
}

func TestInstanceResumesWhileCephHangs(t *testing.T) {
	j := newConversion(t)
	answers := make(chan error)
	j.from.ceph.flushing.Store(new(func() error { return <-answers }))
	j.attempt.Options.MaxPause = cluster.Duration(200 * time.Millisecond)
	j.steps(task.MoveBegin, task.MoveCopy)
	if _, err := j.step(task.MoveFinish); !errors.Is(err, cluster.ErrTimeout) {
		t.Errorf("finishing: %v", err)
	}
	j.steps(task.MoveRelease)
	j.from.until("it runs", func() bool { return j.from.engine.runs(j.start.Instance) })
	close(answers)
	j.runsWith(lastWords, "")
	j.from.isTidy()
}

func TestNodeRefusesAConversion(t *testing.T) {
	j := newConversion(t)
	refused := func(want string) {
		t.Helper()
		if _, err := j.step(task.MoveBegin); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the error is %v, want one with %q", err, want)
		}
		j.from.isTidy()
		j.runsWith("early", "")
		j.planConversion(cluster.StorageCeph)
	}
	require.NoError(t, j.from.ceph.Create(t.Context(), storage.Volume{ID: j.start.Volumes[0].ID, Content: cluster.ContentFiles}, storage.Origin{}))
	refused("Ceph still has the image")
	require.NoError(t, os.WriteFile(j.files(j.from)[0]+"2", make([]byte, 2<<20), 0o600))
	refused("--size 6MiB")
}
