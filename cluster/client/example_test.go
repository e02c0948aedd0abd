package client_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Create two instances of a workload, wait until they run, and execute a command in each. The
// current context or the environment selects the cluster.
func Example() {
	config, err := client.Lookup(client.Selection{})
	if err != nil {
		log.Fatal(err)
	}
	c, err := client.New(config)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	created, err := c.CreateInstances(ctx, api.CreateInstances{Workload: "web", Name: "web", Count: 2})
	if err != nil {
		log.Fatal(err)
	}
	running, err := c.Wait(ctx, created, client.Active, nil)
	if err != nil {
		log.Fatal(err) // says which one does not run, and why
	}
	for _, instance := range running {
		if _, err := c.Exec(ctx, instance.ID, client.Execution{Command: []string{"hostname"}, Output: os.Stdout, Errors: os.Stderr}); err != nil {
			log.Fatal(err)
		}
	}
}

// Follow what happens in a cluster, as its operator.
func ExampleClient_FollowEvents() {
	config, err := client.Lookup(client.Selection{Admin: true})
	if err != nil {
		log.Fatal(err)
	}
	c, err := client.New(config)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	for event, err := range c.FollowEvents(context.Background(), client.EventFilter{}) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(event.Time.Format(time.TimeOnly), event.Reason, event.Message)
	}
}

// A job has succeeded when it has ended by itself with exit code 0. Client.Wait takes such a
// function.
func ExampleSucceeded() {
	for _, code := range []int{0, 1} {
		done, err := client.Succeeded(api.Instance{Name: "job", State: "exited", ExitCode: &code}, false)
		fmt.Println(done, err != nil)
	}
	// Output:
	// true false
	// false true
}
