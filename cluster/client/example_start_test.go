package client_test

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Create two instances of a workload, wait until they run, and print their addresses.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := startWeb(ctx, os.Stdout); err != nil {
		log.Print(err)
	}
}

func startWeb(ctx context.Context, out io.Writer) error {
	config, err := client.Lookup(client.Selection{}) // the cluster that the ciao command would use
	if err != nil {
		return err
	}
	c, err := client.New(config)
	if err != nil {
		return err
	}
	defer c.Close()
	created, err := c.CreateInstances(ctx, api.CreateInstances{Workload: "web", Name: "web", Count: 2})
	if err != nil {
		return err
	}
	running, err := c.Wait(ctx, created, client.Active, nil)
	for _, instance := range running {
		fmt.Fprintln(out, instance.Name, instance.Addresses[0])
	}
	return err
}
