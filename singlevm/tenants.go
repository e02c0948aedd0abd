package singlevm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/google/uuid"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/internal/arch"
	"github.com/ciaocloud/ciao/workloads"
)

// Tenants that setup makes: two, so that isolation can be seen.
var tenantNames = []string{"blue", "green"}

// OperatorName is the user that acts for all.
const OperatorName = "admin"

// tenantIDs returns the tenants' ids by name. They never change, because certificates carry them.
func (s *Setup) tenantIDs() (map[string]string, error) {
	data, err := os.ReadFile(s.layout.tenantsFile())
	if err == nil {
		ids := make(map[string]string)
		if err := json.Unmarshal(data, &ids); err != nil {
			return nil, fmt.Errorf("read %s: %w; `%s` and `%s` recreate it", s.layout.tenantsFile(), err, s.layout.command("cleanup"), s.layout.command("setup"))
		}
		return ids, nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the tenants: %w", err)
	}
	ids := make(map[string]string)
	for _, name := range tenantNames {
		ids[name] = uuid.NewString()
	}
	if data, err = json.Marshal(ids); err != nil {
		return nil, fmt.Errorf("write the tenants: %w", err)
	}
	return ids, replaceFile(s.layout.tenantsFile(), data, 0o600)
}

// makeTenants makes the tenants, pools of external IPs and the public workloads through the API, as
// an operator would.
func (s *Setup) makeTenants(ctx context.Context) error {
	ids, err := s.tenantIDs()
	if err != nil {
		return err
	}
	operator, err := client.New(s.layout.Client(OperatorName))
	if err != nil {
		return err
	}
	defer operator.Close()
	for _, name := range tenantNames {
		if _, err := operator.CreateTenant(ctx, api.CreateTenant{ID: ids[name], Name: name}); err != nil && !errors.Is(err, cluster.ErrExists) {
			return fmt.Errorf("create tenant %s: %w", name, err)
		}
	}
	for name, disk := range s.disks {
		replaced, err := s.layout.Upload(ctx, operator, name, disk)
		if err == nil {
			err = DropFormer(ctx, operator, name)
		}
		if err != nil {
			return err
		}
		if replaced {
			s.progress.say("  image %s: replaced by a newer one; existing instances keep the old one", name)
		}
	}
	return errors.Join(makePools(ctx, operator), s.makeWorkloads(ctx, operator))
}

// makeWorkloads makes the workloads that come with the program, except those whose image is
// missing.
func (s *Setup) makeWorkloads(ctx context.Context, operator *client.Client) error {
	files, err := builtInWorkloads()
	if err != nil {
		return err
	}
	for _, file := range files {
		if file.Spec.Kind == cluster.KindVM && s.disks[file.Spec.Image] == "" {
			continue
		}
		if _, err := operator.CreateWorkload(ctx, api.NewWorkload(file.Name, file.Visibility, file.Spec)); err != nil && !errors.Is(err, cluster.ErrExists) {
			return fmt.Errorf("create workload %s: %w", file.Name, err)
		}
	}
	return nil
}

// builtInWorkloads returns the workloads that come with the program.
func builtInWorkloads() (all []config.Workload, err error) {
	files, err := fs.Glob(workloads.Files, "cluster/*.yaml")
	if err != nil {
		return nil, fmt.Errorf("find the workloads: %w", err)
	}
	for _, name := range files {
		data, err := fs.ReadFile(workloads.Files, name)
		if err != nil {
			return nil, fmt.Errorf("read workload %s: %w", name, err)
		}
		file, err := config.ParseWorkload(name, data)
		if err != nil {
			return nil, err
		}
		if needs := &file.Spec.Requirements; file.Spec.Kind == cluster.KindVM {
			needs.MemoryMiB = max(needs.MemoryMiB, arch.Host().MinMemoryMiB)
		}
		all = append(all, file)
	}
	return all, nil
}

// Client says how a user reaches the cluster.
func (l Layout) Client(user string) client.Config {
	return client.Config{Controller: l.apis(), Certificate: l.User(user), CA: l.UserCA()}
}
