package machinetest

import (
	"context"
	"database/sql"
	"fmt"
	"net"
	"strconv"

	"github.com/lib/pq"

	"github.com/ciaocloud/ciao/cluster/client"
)

// PostgresCommits commits a transaction at the published port of a service, as a client outside
// the cluster does.
func PostgresCommits(ctx context.Context, tenant *client.Client, name string) error {
	service, err := tenant.Service(ctx, name)
	if err != nil {
		return err
	}
	if len(service.Ports) != 1 || service.Ports[0].Host == "" {
		return fmt.Errorf("%s has the ports %v", name, service.Ports)
	}
	address := net.JoinHostPort(service.Ports[0].Host, strconv.Itoa(service.Ports[0].Published))
	connector, err := pq.NewConnector("postgres://postgres@" + address + "?sslmode=disable&connect_timeout=1")
	if err != nil {
		return err
	}
	db := sql.OpenDB(connector)
	defer db.Close()
	_, err = db.ExecContext(ctx, "create table if not exists visits (); insert into visits default values")
	return err
}
