package web

import (
	"cmp"
	"errors"
	"slices"
	"strconv"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

func (s *Site) tenantRoutes() {
	s.page("/tenants", tenantList)
	s.page("/new/tenant", tenantForm)
	s.action("/new/tenant", createTenant, tenantForm)
	s.page("/t/{tenant}/settings", tenantSettings)
	s.action("/t/{tenant}/settings", updateTenant, tenantSettings)
	s.action("/t/{tenant}/settings/delete", deleteTenant, tenantSettings)
}

type tenantRow struct {
	api.Tenant
	Meters []gauge // instances, vCPUs and memory
	Users  int
}

func tenantList(r *request) (page, error) {
	if err := r.need("create-tenant"); err != nil {
		return page{}, err
	}
	all, err := r.Client.Tenants(r.Context())
	if err != nil {
		return page{}, err
	}
	shown, pager, err := pageOf(r, nouns.Tenants, all)
	if err != nil {
		return page{}, err
	}
	rows, err := r.tenantRows(shown)
	return page{
		template: "tenants.html",
		Title:    "Tenants",
		Command:  r.listCommand(pager, "tenants"),
		Data:     map[string]any{"Rows": rows, "Pager": pager},
		watch:    []string{api.ChangeTenant, api.ChangeInstance, api.ChangeUser},
	}, err
}

func (r *request) tenantRows(tenants []api.Tenant) (rows []tenantRow, err error) {
	users, err := r.Client.Users(r.Context())
	if err != nil {
		return nil, err
	}
	members := map[string]int{}
	for _, user := range users {
		for _, m := range user.Roles {
			members[m.Tenant]++
		}
	}
	for _, tenant := range tenants {
		quota, err := r.Client.Quota(r.Context(), tenant.ID)
		if errors.Is(err, cluster.ErrNotFound) { // deleted meanwhile
			continue
		} else if err != nil {
			return nil, err
		}
		row := tenantRow{Tenant: tenant, Users: members[tenant.ID]}
		for _, item := range quota.Items {
			if slices.Contains([]string{api.QuotaInstances, api.QuotaVCPUs, api.QuotaMemoryMiB}, item.Name) {
				row.Meters = append(row.Meters, quotaRowOf(item).Meter)
			}
		}
		rows = append(rows, row)
	}
	return rows, nil
}

func tenantForm(r *request) (page, error) {
	words := []string{"create", "tenant", argument(r.text("name"), "acme")}
	if bits := r.text("bits"); bits != "" && bits != strconv.Itoa(cluster.DefaultSubnetBits) {
		words = append(words, "--cidr-prefix-size", bits)
	}
	if r.Value("privileged") != "" {
		words = append(words, "--create-privileged-containers")
	}
	pages := pagesOf(nouns.Tenants, nounPages{word: "tenant"}, itemHooks[api.Tenant]{})
	return pages.newForm(r, "Create a tenant", r.command(words...), api.Tenant{SubnetBits: cluster.DefaultSubnetBits})
}

// subnetBits reads the field bits. The API checks its range.
func (r *request) subnetBits() (int, error) {
	text := cmp.Or(r.text("bits"), strconv.Itoa(cluster.DefaultSubnetBits))
	bits, err := strconv.Atoi(text)
	if err != nil {
		return 0, invalid("the prefix length %.20q is not a number; use %d to %d", text, cluster.MinSubnetBits, cluster.MaxSubnetBits)
	}
	return bits, nil
}

func createTenant(r *request) (outcome, error) {
	bits, err := r.subnetBits()
	if err != nil {
		return outcome{}, err
	}
	created, err := r.Client.CreateTenant(r.Context(), api.CreateTenant{
		Name:                 r.text("name"),
		SubnetBits:           bits,
		PrivilegedContainers: r.Value("privileged") != "",
	})
	return outcome{to: pathIn(created.Name), notice: "Tenant " + created.Name + " was created."}, err
}

func tenantSettings(r *request) (page, error) {
	if err := r.need("update-tenant"); err != nil {
		return page{}, err
	}
	tenant, err := r.Client.Tenant(r.Context(), r.Tenant.ID)
	return page{
		template: "tenant-settings.html",
		Title:    "Settings",
		Section:  "tenants",
		Command:  r.command("show", "tenant", tenant.Name),
		Data:     tenant,
	}, err
}

// edited reports whether a field differs from its hidden twin was.NAME, which has the value that
// the form began with. Saving only such fields keeps what somebody else has changed meanwhile.
func (r *request) edited(name string) bool { return r.text(name) != r.text("was."+name) }

func updateTenant(r *request) (outcome, error) {
	var update api.UpdateTenant
	if r.edited("name") {
		update.Name = new(r.text("name"))
	}
	if r.edited("privileged") {
		update.PrivilegedContainers = new(r.Value("privileged") != "")
	}
	if r.edited("factor") {
		update.RequireSecondFactor = new(r.Value("factor") != "")
	}
	if r.edited("bits") {
		bits, err := r.subnetBits()
		if err != nil {
			return outcome{}, err
		}
		update.SubnetBits = &bits
	}
	tenant, err := r.Client.UpdateTenant(r.Context(), r.Tenant.ID, update)
	return outcome{to: pathIn(tenant.Name, "settings"), notice: "Tenant " + tenant.Name + " was saved."}, err
}

func deleteTenant(r *request) (outcome, error) {
	if err := r.need("delete-tenant"); err != nil {
		return outcome{}, err
	}
	if !r.confirmed() {
		return r.confirm(confirmation{
			Title:   "Delete tenant " + r.Tenant.Name + "?",
			Text:    "Its workloads, images, SSH keys, users, API keys, audit log and deleted data are erased with it. This cannot be undone.",
			Button:  "Delete tenant",
			Cancel:  r.Path("settings"),
			Command: r.command("delete", "tenant", r.Tenant.Name),
		})
	}
	return outcome{to: "/tenants", notice: "Tenant " + r.Tenant.Name + " was deleted."}, r.Client.DeleteTenant(r.Context(), r.Tenant.ID)
}
