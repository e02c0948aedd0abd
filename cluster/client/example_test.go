package client_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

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
