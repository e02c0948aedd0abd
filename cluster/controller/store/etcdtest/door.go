package etcdtest

import (
	"io"
	"net"
	"sync"
)

// door forwards clients' connections to a member. When it is closed it cuts them at once, as if the
// member's process had died; a member that ends in this process would take seconds.
type door struct {
	listener net.Listener
	member   string // address
	relays   sync.WaitGroup

	mu     sync.Mutex
	ends   map[net.Conn]struct{} // both of each connection
	closed bool
}

func openDoor(address, member string) (*door, error) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	d := &door{listener: listener, member: member, ends: map[net.Conn]struct{}{}}
	d.relays.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return // it is closed
			}
			d.relays.Go(func() { d.admit(client) })
		}
	})
	return d, nil
}

func (d *door) admit(client net.Conn) {
	defer client.Close()
	server, err := net.Dial("tcp", d.member)
	if err != nil {
		return
	}
	defer server.Close()
	if !d.keep(client, server) {
		return
	}
	defer d.forget(client, server)
	var back sync.WaitGroup
	back.Go(func() {
		_, _ = io.Copy(client, server) // either end may be cut
		client.Close()
	})
	_, _ = io.Copy(server, client)
	server.Close()
	back.Wait()
}

func (d *door) keep(ends ...net.Conn) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, end := range ends {
		d.ends[end] = struct{}{}
	}
	return !d.closed
}

func (d *door) forget(ends ...net.Conn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, end := range ends {
		delete(d.ends, end)
	}
}

func (d *door) close() {
	d.listener.Close()
	d.mu.Lock()
	d.closed = true
	for end := range d.ends {
		end.Close()
	}
	d.mu.Unlock()
	d.relays.Wait()
}
