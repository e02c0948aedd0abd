package web

import (
	"cmp"
	"slices"
	"time"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/internal/sorting"
	"github.com/ciaocloud/ciao/internal/terminal"
)

type addMachineData struct {
	Tokens []api.Token // that have not expired
	Join   string      // the command with a new token, which is shown once
	New    api.Token
}

func addMachine(r *request) (page, error) {
	if err := r.need("create-token"); err != nil {
		return page{}, err
	}
	tokens, err := r.Client.Tokens(r.Context())
	tokens = slices.DeleteFunc(tokens, func(t api.Token) bool { return time.Until(t.Expires) <= 0 })
	sorting.Sort(tokens, nouns.Tokens.Order)
	return r.addMachinePage(addMachineData{Tokens: tokens}), err
}

func (r *request) addMachinePage(data addMachineData) page {
	return page{
		template: "node-add.html",
		Title:    "Add a machine",
		Section:  "nodes",
		Crumbs:   nodeCrumbs,
		Command:  r.command("create", "token", "--valid-for", r.text("valid", "24h")),
		Data:     data,
		watch:    []string{api.ChangeToken},
	}
}

func createJoinToken(r *request) (outcome, error) {
	valid, err := time.ParseDuration(r.text("valid", "24h"))
	if err != nil || valid <= 0 {
		return outcome{}, invalid("the validity must be a time such as 1h")
	}
	token, err := r.Client.CreateToken(r.Context(), api.CreateToken{ValidFor: cluster.Duration(valid)})
	join := "sudo ciao join " + terminal.Quote(cmp.Or(token.Address, "HOST")) + " " + terminal.Quote(token.Token)
	return outcome{show: new(r.addMachinePage(addMachineData{Join: join, New: token}))}, err
}

func deleteJoinToken(r *request) (outcome, error) {
	return outcome{to: "/new/node", notice: "The token was deleted."}, r.Client.DeleteToken(r.Context(), r.PathValue("id"))
}
