package daemon

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/config"
	"github.com/ciaocloud/ciao/cluster/config/directory"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/controller/store/etcdembed"
	"github.com/ciaocloud/ciao/internal/wait"
	"github.com/ciaocloud/ciao/ssntp/certs"
)

// retryPause is how long a replicated controller waits before it looks again for a quorum or for
// disk space.
const retryPause = time.Second

// Why a controller refuses requests.
const (
	reasonStarting   = "the controller is starting, and has not reached a quorum of the controllers; start the others if this lasts"
	reasonOutdated   = "a newer version of ciao has migrated the store; upgrade this controller"
	reasonDiskFull   = "the controller's disk is full, so its member of the store has stopped; free some space there"
	reasonDiskFailed = "the controller cannot write to its disk, so its member of the store has stopped; repair the disk"
	reasonRemoved    = "this machine is no longer a controller; use another one"
	reasonAhead      = "this learner has a newer version than the store, which only a voter may migrate; upgrade the voters"
)

var (
	errRevoked = errors.New("this controller's certificate is revoked")
	errAhead   = errors.New(reasonAhead)
)

// runReplicated runs a controller with its member of a replicated store. While it cannot serve, it
// stays up to tell clients and the leader why.
func (d controllerDaemon) runReplicated(ctx context.Context) error {
	settings := d.etcdServer(d.logger)
	if err := d.awaitDisk(ctx, settings); err != nil || ctx.Err() != nil {
		return err
	}
	// A killed leader leaves this behind, and may never lead again.
	if err := os.RemoveAll(d.stagedArchive()); err != nil {
		return err
	}
	settings.Peers = &etcdembed.Peers{
		Name:      d.ownNode(),
		Listen:    d.Config.Controller.Store.Listen,
		Address:   d.Config.OwnAddresses().Store,
		Key:       d.authority.DeriveKey,
		TimeScale: d.Config.TimeScale,
	}
	for _, ca := range d.authority.Active() {
		settings.Peers.Trusted = append(settings.Peers.Trusted, ca.DeriveKey)
	}
	var last *etcdembed.Server // the last member that has started
	for {
		member, err := etcdembed.Start(ctx, settings)
		if err == nil {
			last, err = member, d.runMember(ctx, member)
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, etcdembed.ErrRemoved), errors.Is(err, errRevoked):
			return d.refuseWhile(ctx, cluster.CauseNoQuorum, reasonRemoved, doNothing)
		case !errors.Is(err, etcdembed.ErrDiskFull):
			return err
		}
		err = d.refuseWhile(ctx, cluster.CauseStoreDisk, reasonDiskFull, func(ctx context.Context) error {
			for wait.Sleep(ctx, retryPause) == nil {
				if etcdembed.HasRoom(settings) || last != nil && last.Needed(ctx) {
					break
				}
			}
			return nil
		})
		if err != nil || ctx.Err() != nil {
			return err
		}
	}
}

// awaitDisk refuses requests while the store's disk is read-only or failing. A failed write ends
// etcd and with it the process, so it is the next process that reports the cause.
func (d controllerDaemon) awaitDisk(ctx context.Context, settings etcdembed.Config) error {
	problem := etcdembed.CheckWritable(settings)
	if problem == nil {
		return nil
	}
	d.diskProblem = problem.Error()
	return d.refuseWhile(ctx, cluster.CauseStoreDisk, reasonDiskFailed, func(ctx context.Context) error {
		d.logger.Error("cannot write to the store's disk", "error", problem)
		for wait.Sleep(ctx, retryPause) == nil && etcdembed.CheckWritable(settings) != nil {
		}
		return nil
	})
}

// runMember closes the member when ctx ends, or the member or its controller has failed.
func (d controllerDaemon) runMember(ctx context.Context, member *etcdembed.Server) error {
	d.member = member
	defer member.Close()
	err := together(ctx, d.serveOnMember, d.watchRevocation, func(ctx context.Context) error {
		select {
		case <-ctx.Done():
		case <-d.member.Done():
		}
		return nil
	})
	return cmp.Or(d.member.Err(), err)
}

// watchRevocation fails once this controller is revoked. After a restore, the former controllers
// could otherwise form a quorum of the old store, and accept writes that are then lost.
func (d controllerDaemon) watchRevocation(ctx context.Context) error {
	for {
		if err := d.checkRevocation(ctx); err != nil || wait.Sleep(ctx, retryPause) != nil {
			return err
		}
	}
}

// checkRevocation checks the local revocation list, which may be stale, and then asks the other
// controllers. It asks only while an etcd peer is unreachable, because a restored controller always
// looks unreachable to the old etcd cluster.
func (d controllerDaemon) checkRevocation(ctx context.Context) error {
	own, err := certs.LoadCertificate(d.Config.PKI.CertificateFile(config.ControllerCertificate))
	if err == nil && d.revoked.Check(own) != nil {
		return errRevoked
	}
	if len(d.member.Unreached(ctx)) == 0 {
		return nil
	}
	asking, ctx := errgroup.WithContext(ctx)
	for _, address := range directory.APIs(d.Config) {
		asking.Go(func() error {
			if _, err := d.probe(ctx, d.peers, address); cluster.CauseOf(err) == cluster.CauseRevoked {
				return errRevoked
			}
			return nil
		})
	}
	return asking.Wait()
}

// serveOnMember keeps the member running after a newer program has migrated the store. Otherwise
// the upgrade of one machine would cost the quorum.
func (d controllerDaemon) serveOnMember(ctx context.Context) error {
	db, err := d.awaitStore(ctx, reasonStarting, store.ErrUnavailable, context.DeadlineExceeded)
	if errors.Is(err, errAhead) {
		db, err = d.awaitStore(ctx, reasonAhead, store.ErrUnavailable, context.DeadlineExceeded, errAhead)
	}
	if db != nil {
		if err == nil {
			err = d.serveOn(ctx, db)
		}
		if errors.Is(db.Err(), store.ErrNewerSchema) { // some other part may have failed first
			err = db.Err()
		}
		err = errors.Join(err, db.Close())
	}
	if errors.Is(err, store.ErrNewerSchema) {
		return d.refuseWhile(ctx, cluster.CauseOutdated, reasonOutdated, doNothing)
	}
	return err
}

func (d controllerDaemon) serveOn(ctx context.Context, db *store.DB) error {
	listener, err := d.listen(ctx)
	if err != nil {
		return err
	}
	defer listener.Close()
	return d.serve(ctx, listener, db, durable{db}.Run)
}

// awaitStore opens the store, retrying on the given errors until ctx ends; db is nil in that case.
// Until then, the API answers 503 with the reason.
func (d controllerDaemon) awaitStore(ctx context.Context, reason string, transient ...error) (db *store.DB, err error) {
	err = d.refuseWhile(ctx, cluster.CauseNoQuorum, reason, func(ctx context.Context) (err error) {
		for {
			if db, err = d.openOnMember(ctx); err == nil || ctx.Err() != nil {
				return nil
			}
			if !slices.ContainsFunc(transient, func(target error) bool { return errors.Is(err, target) }) {
				return err
			}
			d.logger.Warn("cannot open the store yet; retrying", "error", err)
			wait.Sleep(ctx, retryPause)
		}
	})
	return db, err
}

// openOnMember does not let a learner migrate the store: that would leave no voter able to lead.
func (d controllerDaemon) openOnMember(ctx context.Context) (*store.DB, error) {
	ctx, cancel := context.WithTimeout(ctx, d.scaled(storeTimeout))
	defer cancel()
	if err := d.member.Ready(ctx); err != nil {
		return nil, err
	}
	schema := d.schema(d.logger)
	if d.member.Learner() {
		schema.Before = func(context.Context, store.Snapshot) error { return errAhead }
	}
	return store.Open(ctx, d.member.Backend(), schema, d.logger)
}

// refuseWhile sends all clients elsewhere until work returns.
func (d controllerDaemon) refuseWhile(ctx context.Context, cause cluster.Cause, reason string, work part) error {
	listener, err := d.listen(ctx)
	if err != nil {
		return err
	}
	defer listener.Close()
	d.logger.Info("controller refuses requests", "reason", reason)
	settings := apiserver.RefusalConfig{
		Certificate: d.certificate,
		ClientCAs:   d.roots,
		Admit:       d.revoked.Check,
		Logger:      d.logger,
		TimeScale:   d.Config.TimeScale,
		Report: func(ctx context.Context) cluster.ControllerReport {
			report := d.report(ctx)
			report.Cause, report.Reason = cause, reason
			return report
		},
	}
	return together(ctx, work, func(ctx context.Context) error { return apiserver.Refuse(ctx, listener, settings) })
}

// doNothing is a part that only waits for its end.
func doNothing(ctx context.Context) error {
	<-ctx.Done()
	return nil
}
