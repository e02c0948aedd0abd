package web

import (
	"cmp"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

func (s *Site) userRoutes() {
	s.everywhere("/users", listUsers)
	for _, prefix := range []string{"", "/t/{tenant}"} {
		s.page(prefix+"/new/user", invitationForm)
		s.action(prefix+"/new/user", createUser, invitationForm)
		s.page(prefix+"/new/role", roleForm)
		s.action(prefix+"/new/role", grantRole, roleForm)
		s.action(prefix+"/users", changeUser, listUsers)
	}
}

type userRow struct {
	api.User
	Role    cluster.Role // in the page's tenant
	Self    bool
	Own     bool // the page's tenant, or an operator, may reset and delete the account
	Waiting bool // has no role anywhere
	Expired bool // invited, and the invitation has expired
}

func (r *request) userRow(user api.User) userRow {
	row := userRow{
		User:    user,
		Role:    api.RoleNone,
		Self:    user.ID == r.Caller.User && r.Caller.By != cluster.ByAPIKey,
		Own:     r.Tenant.ID == "" || r.Tenant.ID == user.Tenant,
		Waiting: !user.Operator && len(user.Roles) == 0,
		Expired: user.State == api.UserInvited && time.Now().After(user.InvitationExpires),
	}
	for _, m := range user.Roles {
		if m.Tenant == r.Tenant.ID {
			row.Role = m.Role
		}
	}
	return row
}

func listUsers(r *request) (page, error) {
	if err := r.need("list-users"); err != nil {
		return page{}, err
	}
	query := client.Query{Search: r.text("search")}
	users, err := r.Client.Users(r.Context())
	if err != nil {
		return page{}, err
	}
	if users, _, err = nouns.Select(r.Context(), r.Client, nouns.Users, users, query); err != nil {
		return page{}, err
	}
	var waiting, others []userRow
	for _, row := range mapped(users, r.userRow) {
		if row.Waiting && r.Tenant.ID == "" {
			waiting = append(waiting, row)
		} else {
			others = append(others, row)
		}
	}
	rows := slices.Concat(waiting, others)
	rows = rows[min(r.offset(), len(rows)):min(r.offset()+pageSize, len(rows))]
	return page{
		template: "users.html",
		Title:    "Users",
		Command:  r.command(append([]string{"list", "users"}, flags("--search", query.Search)...)...),
		Data: struct {
			Rows   []userRow
			Pager  pager
			Rights []right
		}{rows, r.pager(len(rows), len(users)), rights()},
		watch: []string{api.ChangeUser, api.ChangeTenant},
	}, nil
}

// userPage returns a page below the list of users.
func (r *request) userPage(template, title string, command ...string) page {
	return page{
		template: template,
		Title:    title,
		Section:  "users",
		Crumbs:   []link{{Title: "Users", Path: r.Path("users")}},
		Command:  r.command(command...),
	}
}

// invitedRole is the role in the form of an invitation. It is empty for a user without one.
func (r *request) invitedRole() string {
	if role := r.text("role"); role != string(api.RoleNone) {
		return role
	}
	return ""
}

// invitationCommand does what the form of an invitation does.
func (r *request) invitationCommand() []string {
	role := r.invitedRole()
	if r.Tenant.ID != "" {
		role = cmp.Or(role, string(cluster.RoleMember))
	}
	return append([]string{"create", "user", argument(r.text("name"), "NAME")}, flags("--role", role)...)
}

func invitationForm(r *request) (page, error) {
	p := r.userPage("user-invite.html", "Invite a user", r.invitationCommand()...)
	p.watch = []string{api.ChangeTenant} // the stream also updates the command
	return p, r.need("create-user")
}

func createUser(r *request) (outcome, error) {
	invited, err := r.Client.CreateUser(r.Context(), api.CreateUser{Name: r.text("name"), Role: cluster.Role(r.invitedRole())})
	return r.showInvitation(invited, r.invitationCommand()...), err
}

// showInvitation answers with the link. A redirect would have to put it in an address or keep it.
func (r *request) showInvitation(invited api.User, command ...string) outcome {
	p := r.userPage("user-invitation.html", "Invitation for "+invited.Name, command...)
	p.Data = struct {
		api.User
		Path string
	}{invited, api.InvitationPath + invited.Invitation}
	return outcome{show: &p}
}

// grantedTenant is the name of the tenant in which the form of a role grants it.
func (r *request) grantedTenant() string {
	if r.text("role") == string(cluster.RoleOperator) {
		return ""
	}
	return cmp.Or(r.Tenant.Name, r.text("tenant"))
}

func roleForm(r *request) (page, error) {
	if err := r.need("update-user"); err != nil {
		return page{}, err
	}
	command := []string{"update", "user", argument(r.text("name"), "NAME"), "--role", r.text("role", string(cluster.RoleMember))}
	var names []string
	if r.Tenant.ID == "" {
		tenants, err := r.Client.Tenants(r.Context())
		if err != nil {
			return page{}, err
		}
		names = slices.Sorted(slices.Values(mapped(tenants, func(t api.Tenant) string { return t.Name })))
		if r.text("role") != string(cluster.RoleOperator) {
			command = append(command, "--tenant", cmp.Or(r.grantedTenant(), "TENANT"))
		}
	}
	p := r.userPage("user-role.html", "Grant a role", command...)
	p.Data, p.watch = names, []string{api.ChangeTenant}
	return p, nil
}

func grantRole(r *request) (outcome, error) {
	name, role, tenant := r.text("name"), cluster.Role(r.text("role")), r.grantedTenant()
	switch {
	case name == "":
		return outcome{}, invalid("enter the name of a user")
	case tenant == "" && role != cluster.RoleOperator:
		return outcome{}, invalid("%s is a role in a tenant; choose the tenant", role)
	}
	user, err := r.Client.ForTenant(tenant).UpdateUser(r.Context(), name, api.UpdateUser{Role: role})
	return r.roleChanged(user, role, tenant), err
}

func (r *request) roleChanged(user api.User, role cluster.Role, tenant string) outcome {
	notice := user.Name + " is now " + string(role) + " in " + tenant + "."
	switch {
	case role == cluster.RoleOperator:
		notice = user.Name + " is now an operator."
	case role == api.RoleNone && tenant == "":
		notice = user.Name + " is no longer an operator."
	case role == api.RoleNone:
		notice = user.Name + " no longer has a role in " + tenant + "."
	}
	if r.locksOut(user, role, tenant) {
		return outcome{to: "/account", notice: notice}
	}
	return outcome{to: r.Back(r.Path("users")), notice: notice}
}

// locksOut reports whether a new role takes the page of users from the caller.
func (r *request) locksOut(user api.User, role cluster.Role, tenant string) bool {
	return user.ID == r.Caller.User && !role.Includes(cluster.RoleOwner) && (tenant == "" || !r.Caller.Operator)
}

// changeUser handles the buttons in a row of the list.
func changeUser(r *request) (outcome, error) {
	if !cluster.ValidID(r.Value("id")) {
		return outcome{}, invalid("the form names no user; reload the page and try again")
	}
	user, err := r.Client.User(r.Context(), r.Value("id"))
	if err != nil {
		return outcome{}, err
	}
	switch r.Value("do") {
	case "role":
		return setRole(r, user, cluster.Role(r.Value("role")))
	case "remove":
		return setRole(r, user, api.RoleNone)
	case "invite":
		return inviteAgain(r, user)
	case "reset-factor":
		return resetFactor(r, user)
	case "delete":
		return deleteUser(r, user)
	}
	return outcome{}, invalid("the form names no action; reload the page and try again")
}

func setRole(r *request, user api.User, role cluster.Role) (outcome, error) {
	question := confirmation{
		Cancel:  r.Back(r.Path("users")),
		Command: r.command("update", "user", user.Name, "--role", string(role)),
	}
	switch {
	case r.locksOut(user, role, r.Tenant.Name):
		question.Title, question.Button = "Give up your own role?", "Give up role"
		question.Text = "You will no longer manage these users, so only somebody else can undo this."
	case role == api.RoleNone && r.Tenant.ID == "":
		question.Title, question.Button = "Withdraw the role operator from "+user.Name+"?", "Withdraw"
		question.Text = "The user keeps the account and the roles in tenants. API keys that the user created lose these rights too."
	case role == api.RoleNone:
		question.Title, question.Button = "Remove "+user.Name+" from "+r.Tenant.Name+"?", "Remove"
		question.Text = "The user keeps the account. API keys that the user created in this tenant stop working."
	}
	if question.Title != "" && !r.confirmed() {
		return r.confirm(question)
	}
	_, err := r.Client.UpdateUser(r.Context(), user.ID, api.UpdateUser{Role: role})
	return r.roleChanged(user, role, r.Tenant.Name), err
}

func inviteAgain(r *request, user api.User) (outcome, error) {
	if !r.confirmed() {
		question := confirmation{
			Title:   "Reset the password of " + user.Name + "?",
			Text:    "The password and all sessions end at once. You get a new invitation link, with which the user sets another password.",
			Button:  "Reset password",
			Cancel:  r.Back(r.Path("users")),
			Command: r.command("update", "user", user.Name, "--invite"),
		}
		if user.State == api.UserInvited {
			question.Title, question.Button = "Invite "+user.Name+" again?", "Create new link"
			question.Text = "The previous link stops working."
		}
		if user.SecondFactor == api.FactorOn {
			question.Text += " The second factor stays, and the link works only with one of its codes."
		}
		return r.confirm(question)
	}
	invited, err := r.Client.InviteUser(r.Context(), user.ID)
	return r.showInvitation(invited, "update", "user", user.Name, "--invite"), err
}

func deleteUser(r *request, user api.User) (outcome, error) {
	if !r.confirmed() {
		return r.confirm(confirmation{
			Title:   "Delete " + user.Name + "?",
			Text:    "The user's sessions, certificates and API keys stop working at once. Instances and volumes stay.",
			Button:  "Delete",
			Cancel:  r.Back(r.Path("users")),
			Command: r.command("delete", "user", user.Name),
		})
	}
	return outcome{to: r.Back(r.Path("users")), notice: "User " + user.Name + " was deleted."}, r.Client.DeleteUser(r.Context(), user.ID)
}
