package web

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

var securityGroupPages = pagesOf(nouns.SecurityGroups, nounPages{
	word:     "security group",
	about:    "A security group says who may connect to its members, and where they may connect. An instance without one is open to its subnet.",
	example:  []string{"apply", "-f", "shop.yaml"},
	create:   "Create security group",
	creation: "put-security-group",
	watch:    []string{api.ChangeInstance},
	omit:     []string{"inbound rules", "outbound rules", "member names"},
	template: "security-group.html",
}, itemHooks[api.SecurityGroup]{
	buttons: func(r *request, g api.SecurityGroup) []button {
		return []button{{Label: "Edit rules", Path: r.Path("security-groups", g.Name, "edit"), operation: "put-security-group"}}
	},
	loss: func(api.SecurityGroup) string {
		return "Its rules cannot be recovered. A group that is in use is not deleted."
	},
	more: func(_ *request, g api.SecurityGroup) (any, error) { return g, nil },
})

func (s *Site) securityGroupRoutes() {
	securityGroupPages.register(s)
	s.form("/new/security-group", newSecurityGroupForm, createSecurityGroup)
	s.form("/security-groups/{ref}/edit", editSecurityGroupForm, editSecurityGroup)
	s.form("/security-groups/{ref}/attach", memberForm("attach"), attachSecurityGroup)
	s.form("/security-groups/{ref}/detach", memberForm("detach"), detachSecurityGroup)
	s.page("/t/{tenant}/connection", connectionPage)
}

// rulesForm is the data of security-group-form.html.
type rulesForm struct {
	Group      api.SecurityGroup // zero for a new one
	Version    string
	Directions []directionForm
	Peers      []string
}

type directionForm struct {
	Name, Legend string
	Mode         string // open, none or rules
	Rows         []ruleRow
}

type ruleRow struct{ Peer, Protocol, Port string }

// spareRuleRows is the number of rules that one submission can add to each direction.
const spareRuleRows = 3

func (r *request) rulesForm(g api.SecurityGroup) (rulesForm, error) {
	groups, err := r.Client.SecurityGroups(r.Context())
	return rulesForm{
		Group:   g,
		Version: r.Value("version", g.Changed.Format(time.RFC3339Nano)),
		Directions: []directionForm{
			r.directionForm("inbound", "Who may connect to its members", g.Inbound),
			r.directionForm("outbound", "Where its members may connect", g.Outbound),
		},
		Peers: append(mapped(groups, nouns.SecurityGroups.Name), cluster.PeerSubnet, cluster.PeerOutside, cluster.PeerAny),
	}, err
}

// directionForm shows what was submitted, or else the stored rules.
func (r *request) directionForm(name, legend string, stored cluster.Rules) directionForm {
	form := directionForm{Name: name, Legend: legend, Mode: "rules"}
	switch {
	case r.Value(name) != "":
		form.Mode, form.Rows = r.Value(name), r.ruleRows(name)
	case stored.IsZero():
		form.Mode = "open"
	case stored.None:
		form.Mode = "none"
	default:
		for _, rule := range stored.Allow {
			row := ruleRow{Peer: rule.Peer(), Protocol: string(rule.Protocol)}
			if rule.Port != (cluster.PortRange{}) {
				row.Port = rule.Port.String()
			}
			form.Rows = append(form.Rows, row)
		}
	}
	form.Rows = append(form.Rows, make([]ruleRow, spareRuleRows)...)
	return form
}

// ruleRows returns the submitted rows that are not empty.
func (r *request) ruleRows(direction string) (rows []ruleRow) {
	for n := range cluster.MaxSecurityGroupRules + spareRuleRows {
		field := func(name string) string { return r.text(fmt.Sprintf("%s-%s-%d", direction, name, n)) }
		if row := (ruleRow{field("peer"), field("protocol"), field("port")}); row != (ruleRow{}) {
			rows = append(rows, row)
		}
	}
	return rows
}

func (r *request) rules(direction string) (rules cluster.Rules, err error) {
	mode, rows := r.Value(direction), r.ruleRows(direction)
	switch {
	case mode != "open" && mode != "none" && len(rows) == 0:
		return rules, invalid("%s has no rule; enter one, or choose Not restricted or None", direction)
	case len(rows) == 0:
		return cluster.Rules{None: mode == "none"}, nil
	case mode != "rules":
		return rules, invalid("%s has rules that would not apply; choose Only these rules, or clear them", direction)
	}
	for _, row := range rows {
		rule := cluster.Rule{From: row.Peer, Protocol: cluster.Protocol(row.Protocol)}
		if direction == "outbound" {
			rule.From, rule.To = "", row.Peer
		}
		if row.Port != "" {
			if rule.Port, err = cluster.ParsePortRange(row.Port); err != nil {
				return rules, invalid("%s: %v", direction, err)
			}
		}
		rules.Allow = append(rules.Allow, rule)
	}
	return rules, nil
}

func (r *request) wantedSecurityGroup(project string) (api.PutSecurityGroup, error) {
	inbound, errIn := r.rules("inbound")
	outbound, errOut := r.rules("outbound")
	return api.PutSecurityGroup{Project: project, Inbound: inbound, Outbound: outbound}, cmp.Or(errIn, errOut)
}

func newSecurityGroupForm(r *request) (page, error) {
	form, listed := r.rulesForm(api.SecurityGroup{PutSecurityGroup: api.PutSecurityGroup{Inbound: cluster.Rules{Allow: []cluster.Rule{}}}})
	p, err := securityGroupPages.newForm(r, "Create a security group", r.command("apply", "-f", "MANIFEST"), form)
	p.template, p.watch = "security-group-form.html", nil
	return p, cmp.Or(err, listed)
}

func editSecurityGroupForm(r *request) (page, error) {
	if err := r.need("put-security-group"); err != nil {
		return page{}, err
	}
	g, err := securityGroupPages.get(r)
	if err != nil {
		return page{}, err
	}
	if r.Method != http.MethodPost {
		r.Form = url.Values{} // the author of a link must not choose the rules
	}
	form, err := r.rulesForm(g)
	p := securityGroupPages.itemForm(r, "edit", g, r.command("apply", "-f", "MANIFEST"), form)
	p.template, p.watch = "security-group-form.html", nil
	return p, err
}

func createSecurityGroup(r *request) (outcome, error) {
	name := r.text("name")
	wanted, err := r.wantedSecurityGroup("")
	var problems cluster.Problems
	problems.AddSecurityGroupName("name", name) // it becomes a part of the path
	if err = cmp.Or(r.need("put-security-group"), problems.Err(), err); err != nil {
		return outcome{}, err
	}
	applied, err := r.Client.IfUnchanged("").PutSecurityGroup(r.Context(), name, wanted)
	return savedSecurityGroup(r, name, "was created", applied), err
}

func editSecurityGroup(r *request) (outcome, error) {
	c := r.Client.Guarded()
	g, err := c.SecurityGroup(r.Context(), r.PathValue("ref"))
	if err = cmp.Or(r.need("put-security-group"), err); err != nil {
		return outcome{}, err
	}
	wanted, err := r.wantedSecurityGroup(g.Project)
	if err != nil {
		return outcome{}, err
	}
	if r.Value("version") != g.Changed.Format(time.RFC3339Nano) {
		return outcome{}, fmt.Errorf("%w: security group %s has changed since you opened this form; open it again", cluster.ErrConflict, g.Name)
	}
	applied, err := c.PutSecurityGroup(r.Context(), r.PathValue("ref"), wanted)
	return savedSecurityGroup(r, g.Name, "was saved", applied), err
}

func savedSecurityGroup(r *request, name, what string, applied api.Applied) outcome {
	return securityGroupPages.done(r, api.SecurityGroup{Name: name, Tenant: r.Tenant.ID}, what, applied.Notes...)
}

// memberForm returns the form that attaches or detaches an instance.
func memberForm(verb string) draw {
	return func(r *request) (page, error) {
		if err := r.need(verb + "-security-group"); err != nil {
			return page{}, err
		}
		g, err := securityGroupPages.get(r)
		instances := g.MemberNames
		if err == nil && verb == "attach" {
			instances, err = r.suggestedInstances()
		}
		command := r.command(verb, "security-group", g.Name, argument(r.text("instance"), "INSTANCE"))
		p := securityGroupPages.itemForm(r, verb, g, command, map[string]any{"Instances": instances, "Button": capitalized(verb)})
		p.template = "security-group-member.html"
		return p, err
	}
}

func (r *request) memberName(operation string) (string, error) {
	name := r.text("instance")
	if err := r.need(operation); err != nil || cluster.ValidName(name) || cluster.ValidID(name) {
		return name, err
	}
	return "", invalid("%.70q is not the name of an instance; choose one from the list", name)
}

func attachSecurityGroup(r *request) (outcome, error) {
	name, err := r.memberName("attach-security-group")
	if err != nil {
		return outcome{}, err
	}
	i, err := r.Client.AttachSecurityGroup(r.Context(), r.PathValue("ref"), name)
	return outcome{to: r.Back(r.Path("security-groups", r.PathValue("ref"))), notice: "Instance " + i.Name + " is a member."}, err
}

func detachSecurityGroup(r *request) (outcome, error) {
	name, err := r.memberName("detach-security-group")
	if err != nil {
		return outcome{}, err
	}
	i, err := r.Client.DetachSecurityGroup(r.Context(), r.PathValue("ref"), name)
	return outcome{to: r.Back(r.Path("security-groups", r.PathValue("ref"))), notice: "Instance " + i.Name + " is no longer a member."}, err
}

// connectionData is the data of connection.html.
type connectionData struct {
	Instances []string
	Pairs     []api.ConnectionVerdict
	Mistake   string
}

func connectionPage(r *request) (p page, err error) {
	from, to := r.text("from"), r.text("to")
	var data connectionData
	p = page{
		template: "connection.html",
		Title:    "Explain a connection",
		Section:  "security-groups",
		Crumbs:   securityGroupPages.crumbs(r),
		Command:  r.command("explain", "connection", argument(from, "FROM"), argument(to, "TO:PORT")),
		Data:     &data,
	}
	if data.Instances, err = r.suggestedTargets(); err != nil || from == "" || to == "" {
		return p, err
	}
	host, protocol, port, err := nouns.SplitDestination(to)
	if err == nil {
		var e api.ConnectionExplanation
		e, err = r.Client.ExplainConnection(r.Context(), from, host, protocol, port)
		data.Pairs = e.Pairs
	}
	if errors.Is(err, cluster.ErrInvalid) || errors.Is(err, cluster.ErrNotFound) {
		data.Mistake, err = err.Error(), nil
	}
	return p, err
}
