package guest

import (
	"errors"
	"io"
	"net"

	"golang.org/x/crypto/ssh"
)

// maxAgentConnections limits how many connections to the agent a guest can hold open.
const maxAgentConnections = 64

// ForwardAgent lets later commands on this connection use the SSH agent that listens on the Unix
// socket. It may be called once.
func (c *Client) ForwardAgent(socket string) error {
	probe, err := net.Dial("unix", socket)
	if err != nil {
		return err
	}
	probe.Close()
	requests := c.ssh.HandleChannelOpen("auth-agent@openssh.com")
	if requests == nil {
		return errors.New("an agent is already forwarded")
	}
	c.agent.Store(true)
	go func() {
		open := make(chan struct{}, maxAgentConnections)
		for request := range requests {
			select {
			case open <- struct{}{}:
				go func() { serveAgent(request, socket); <-open }()
			default:
				request.Reject(ssh.ResourceShortage, "too many connections to the agent")
			}
		}
	}()
	return nil
}

func serveAgent(request ssh.NewChannel, socket string) {
	agent, err := net.DialUnix("unix", nil, &net.UnixAddr{Net: "unix", Name: socket})
	if err != nil {
		request.Reject(ssh.ConnectionFailed, "the agent does not answer")
		return
	}
	defer agent.Close()
	channel, requests, err := request.Accept()
	if err != nil {
		return
	}
	defer channel.Close()
	go ssh.DiscardRequests(requests)
	go func() {
		io.Copy(agent, channel)
		agent.CloseWrite()
	}()
	io.Copy(channel, agent)
}
