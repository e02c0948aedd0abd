package project

import (
	"cmp"
	"context"
	"crypto/tls"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm"
	"github.com/ciaocloud/ciao/ccloudvm/forward"
	"github.com/ciaocloud/ciao/ccloudvm/instance"
	"github.com/ciaocloud/ciao/ccloudvm/state"
	"github.com/ciaocloud/ciao/internal/wait"
)

// Endpoint is a forwarded TCP port of a guest.
type Endpoint struct {
	forward.Status
	At   string // the host and port to show
	URL  string // empty unless it has answered an HTTP request from the host
	Code int    // the HTTP status of that answer
}

const firstEphemeralPort = 32768

// Endpoints returns the forwarded ports of a VM, except SSH and the guest ports in skip, and
// forwards them from localhost if the file says so. It waits for new servers to answer.
func (p *Project) Endpoints(ctx context.Context, vm VM, skip []int) ([]Endpoint, error) {
	awaited := withoutInternal(except(vm.ports, skip))
	// Daemons such as containerd, and the workers of bundlers, listen on random ports.
	internal := func(f forward.Status) bool {
		return f.Guest >= firstEphemeralPort && f.Auto && !f.OnLocalhost() && !slices.Contains(awaited, f.Guest)
	}
	for began := time.Now(); ; {
		forwards, err := p.forwards(ctx, vm, skip)
		if err == nil && vm.Localhost {
			if err = p.keepOnLocalhost(ctx, vm.Name, slices.DeleteFunc(forwards, internal)); err == nil {
				forwards, err = p.forwards(ctx, vm, skip)
			}
		}
		if err != nil {
			return nil, err
		}
		list := vm.endpoints(forwards)
		probe(ctx, list, vm.patience/5)
		if time.Since(began) >= vm.waitFor(list, awaited) {
			return slices.DeleteFunc(list, func(e Endpoint) bool {
				return internal(e.Status) && (e.URL == "" || e.Code >= http.StatusBadRequest)
			}), nil
		}
		if err := wait.Sleep(ctx, vm.patience/50); err != nil {
			return nil, err
		}
	}
}

// URLs returns the addresses of the servers in a fork that has just resumed; those of web servers
// are URLs. If its project has the key localhost, the fork gets its own ports there.
func URLs(ctx context.Context, m *instance.Manager, i ccloudvm.Instance) (urls []string, err error) {
	r, err := m.Record(i.Name)
	if err != nil {
		return nil, err
	}
	vm := VM{Name: i.Name, Localhost: r.Project != nil && r.Project.Localhost != nil, patience: patienceFor(i)}
	for began := time.Now(); time.Since(began) < vm.patience/2; {
		if report, err := m.Ports(ctx, i.Name); err != nil || report.Limited == "" || wait.Sleep(ctx, 20*time.Millisecond) != nil {
			break
		}
	}
	vm.patience *= 2 // many forks may resume at once
	endpoints, err := (&Project{m: m}).Endpoints(ctx, vm, nil)
	for _, e := range endpoints {
		if e.Active {
			urls = append(urls, cmp.Or(e.URL, e.At))
		}
	}
	return urls, err
}

// withoutInternal drops the ephemeral ports, unless there are no others.
func withoutInternal(ports []int) []int {
	if fixed := slices.DeleteFunc(slices.Clone(ports), func(port int) bool { return port >= firstEphemeralPort }); len(fixed) > 0 {
		return fixed
	}
	return ports
}

// waitFor returns how long up should wait in all, given the present state of the awaited ports.
func (vm VM) waitFor(list []Endpoint, awaited []int) time.Duration {
	anyURL, silent, missing := false, false, awaited
	for _, e := range list {
		isAwaited := slices.Contains(awaited, e.Guest)
		anyURL = anyURL || e.URL != "" && (isAwaited || e.Guest < firstEphemeralPort)
		silent = silent || isAwaited && e.Active && e.URL == "" && !forward.IsServicePort(e.Guest)
		missing = except(missing, []int{e.Guest})
	}
	switch {
	case silent && !anyURL: // a server may listen long before it answers
		return vm.firstURLPatience()
	case silent || len(missing) > 0:
		return vm.patience
	case vm.Starting && !anyURL && len(awaited) == 0:
		return vm.patience / 2
	}
	return 0
}

// forwards returns the TCP forwards that up may report.
func (p *Project) forwards(ctx context.Context, vm VM, skip []int) ([]forward.Status, error) {
	report, err := p.m.Ports(ctx, vm.Name)
	return slices.DeleteFunc(report.Forwards, func(f forward.Status) bool {
		return f.Protocol != ccloudvm.TCP || f.Guest == ccloudvm.SSHPort || f.Address.Is6() || slices.Contains(skip, f.Guest)
	}), err
}

// keepOnLocalhost forwards the guest ports of forwards from localhost, also at later starts.
func (p *Project) keepOnLocalhost(ctx context.Context, name string, forwards []forward.Status) error {
	wanted := forward.ForLocalhost(forwards)
	if len(wanted) == 0 {
		return nil
	}
	got, release, err := p.m.OnLocalhost(ctx, name, wanted)
	if err != nil {
		return err
	}
	defer release()
	r, err := p.m.Record(name)
	if err != nil {
		return err
	}
	for _, guest := range slices.Sorted(maps.Keys(r.Project.Localhost)) {
		if got[guest] == 0 && guest < firstEphemeralPort && len(got) < forward.MaxLocalhost {
			got[guest] = r.Project.Localhost[guest]
		}
	}
	if maps.Equal(got, r.Project.Localhost) {
		return nil
	}
	return p.m.Amend(ctx, name, func(r *state.Record) { r.Project.Localhost = got })
}

// endpoints names the forwards. With the key localhost, a port that is forwarded from there appears
// only once: by a static forward if it has one.
func (vm VM) endpoints(forwards []forward.Status) (list []Endpoint) {
	best := map[int]forward.Status{}
	for _, f := range forwards {
		if had, found := best[f.Guest]; vm.Localhost && f.OnLocalhost() && f.Active && (!found || had.Auto) {
			best[f.Guest] = f
		}
	}
	for _, f := range forwards {
		local, found := best[f.Guest]
		if found && local != f {
			continue
		}
		if f.Address.IsUnspecified() {
			f.Address = netip.AddrFrom4([4]byte{127, 0, 0, 1})
		}
		host := f.Address.String()
		if found {
			host = "localhost"
		}
		list = append(list, Endpoint{Status: f, At: net.JoinHostPort(host, strconv.Itoa(f.Host))})
	}
	return list
}

// probe sets the URLs of the endpoints that are web servers. It uses no proxy and follows no
// redirect.
func probe(ctx context.Context, list []Endpoint, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	// Development servers sign their own certificates, and the request carries nothing private.
	transport := &http.Transport{DisableKeepAlives: true, MaxResponseHeaderBytes: 64 << 10, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	try := func(e *Endpoint, scheme, host string) {
		req, err := http.NewRequestWithContext(ctx, http.MethodHead, scheme+netip.AddrPortFrom(e.Address, uint16(e.Host)).String(), nil)
		if err != nil {
			return
		}
		req.Host = host
		if resp, err := transport.RoundTrip(req); err == nil {
			resp.Body.Close()
			e.URL, e.Code = scheme+host, resp.StatusCode
		}
	}
	var group sync.WaitGroup
	for i := range list {
		if e := &list[i]; e.Active {
			group.Go(func() {
				if try(e, "http://", e.At); e.URL == "" || e.Code == http.StatusBadRequest {
					try(e, "https://", e.At)
				}
				if other := *e; e.Code == http.StatusBadRequest && e.OnLocalhost() { // as with Django's ALLOWED_HOSTS
					if try(&other, "http://", netip.AddrPortFrom(e.Address, uint16(e.Host)).String()); other.Code != e.Code {
						*e = other
					}
				}
			})
		}
	}
	group.Wait()
}
