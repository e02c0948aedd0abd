// Command terraform-provider-ciao is the OpenTofu provider for ciao. It is a module of its own, so
// that ciao does not depend on the plugin framework.
//
// Each resource is a Go struct, its model, and a [kind] with the API calls. The schema, the plan
// and the state are derived from the model; see [attribute] for its tags. The controller validates
// configurations, in plans that it discards. The tests are in singlevm/e2e/tofutest.
package main

import (
	"context"
	"log"

	"github.com/hashicorp/terraform-plugin-framework/provider"
	"github.com/hashicorp/terraform-plugin-framework/providerserver"
)

var version = "unversioned" // set by the linker

func main() {
	options := providerserver.ServeOpts{Address: "ciao.localhost/ciaocloud/ciao"}
	if err := providerserver.Serve(context.Background(), func() provider.Provider { return new(ciaoProvider) }, options); err != nil {
		log.Fatal(err)
	}
}
