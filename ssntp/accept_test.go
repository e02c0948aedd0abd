package ssntp_test

import (
	"context"
	"crypto/x509"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ciaocloud/ciao/ssntp"
	"github.com/ciaocloud/ciao/ssntp/ssntptest"
)

func TestLateHelloDoesNotSupersedeTheSuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var handshakes, dials atomic.Int32
		resume := make(chan struct{})
		hub := ssntptest.NewHub(t, func(c *ssntp.ServerConfig) {
			c.Admit = func(ssntp.Identity, *x509.Certificate) error {
				if handshakes.Add(1) == 1 {
					<-resume
				}
				return nil
			}
		})
		certificate := hub.CA.Certificate(ssntp.NewID(), ssntp.RoleAgent)
		killed := hub.ClientConfigFor(certificate, new(ssntptest.Log).Handler())
		killed.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if dials.Add(1) > 1 {
				return deadMachine(ctx, address)
			}
			return hub.Network.Dial(ctx, address)
		}
		ssntptest.RunClient(t, killed)
		time.Sleep(time.Millisecond)

		log := new(ssntptest.Log)
		successor, _ := ssntptest.RunClient(t, hub.ClientConfigFor(certificate, log.Handler()))
		log.Connected(t)
		close(resume)
		synctest.Wait()
		send(t, successor, ssntp.Frame{Operand: ssntp.Ready})
		hub.Log.Frame(t, ssntp.Ready)
	})
}
