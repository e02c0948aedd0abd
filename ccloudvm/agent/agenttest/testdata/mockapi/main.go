// Mockapi serves the mock APIs until it is interrupted:
//
//	go run ./ccloudvm/agent/agenttest/testdata/mockapi
//
// It prints shell variables for a client to stdout, and logs each request to stderr.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/ciaocloud/ciao/ccloudvm/agent/agenttest"
)

func main() {
	key := flag.String("key", "mock-key", "the only accepted key")
	bodies := flag.Bool("v", false, "log the bodies of requests")
	flag.Parse()
	if err := run(*key, *bodies); err != nil {
		log.Fatal(err)
	}
}

func run(key string, bodies bool) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	server, err := agenttest.NewServer(key, nil)
	if err != nil {
		return err
	}
	defer server.Close()
	ca, err := os.CreateTemp("", "mockapi-*.pem")
	if err != nil {
		return err
	}
	defer os.Remove(ca.Name())
	defer ca.Close()
	if _, err := ca.Write(server.CA); err != nil {
		return err
	}
	fmt.Printf("export https_proxy=%s SSL_CERT_FILE=%s NODE_EXTRA_CA_CERTS=%[2]s\nkey=%s base_url=%s\n", server.ProxyURL, ca.Name(), key, server.BaseURL)

	for requests, refused := 0, 0; ctx.Err() == nil; {
		time.Sleep(100 * time.Millisecond)
		for _, r := range server.Requests()[requests:] {
			requests++
			log.Printf("%s %s%s (valid key: %t)", r.Method, r.Host, r.Path, r.Key == key)
			if bodies && len(r.Body) > 0 {
				log.Printf("%s", r.Body)
			}
		}
		for _, host := range server.Refused()[refused:] {
			refused++
			log.Printf("refused %s", host)
		}
	}
	return nil
}
