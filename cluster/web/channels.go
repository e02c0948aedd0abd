package web

import (
	"cmp"
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
)

var channelPages = pagesOf(nouns.Channels, nounPages{
	word:       "channel",
	clusterToo: true,
	about:      "A channel gets a message by mail, chat or webhook when something needs attention, and when it no longer does.",
	create:     "Add channel",
}, itemHooks[api.Channel]{
	buttons: func(r *request, c api.Channel) []button {
		path := r.Path("channels", c.ID) + "/"
		return []button{
			{Label: "Send a test", Path: path + "test", Post: true, operation: "test-channel"},
			{Label: "Edit", Path: path + "update", operation: "update-channel"},
		}
	},
	loss: func(api.Channel) string { return "It gets no more messages, and its address is forgotten." },
})

func (s *Site) channelRoutes() {
	channelPages.register(s)
	for _, prefix := range []string{"", "/t/{tenant}"} {
		s.page(prefix+"/new/channel", newChannelForm)
		s.action(prefix+"/new/channel", createChannel, newChannelForm)
		s.page(prefix+"/channels/{ref}/update", updateChannelForm)
		s.action(prefix+"/channels/{ref}/update", updateChannel, updateChannelForm)
		s.action(prefix+"/channels/{ref}/test", testChannel, channelPages.detail)
	}
}

// channelForm is the data of channel-form.html. Channel is zero for a new one.
type channelForm struct {
	api.Channel
	Recipients string
	Types      []cluster.ChannelType
}

// page completes the page of the form. It has no preview, which would put secrets into a URL.
func (f channelForm) page(p page) page {
	p.template, p.watch, p.Data = "channel-form.html", nil, f
	return p
}

func newChannelForm(r *request) (page, error) {
	command := r.command("create", "channel", argument(r.text("name"), "NAME"), argument(r.text("type"), "slack"))
	p, err := channelPages.newForm(r, "Add a channel", command, nil)
	return channelForm{Types: cluster.ChannelTypes()}.page(p), err
}

func updateChannelForm(r *request) (page, error) {
	c, err := channelPages.get(r)
	if err = cmp.Or(r.need("update-channel"), err); err != nil {
		return page{}, err
	}
	command := channelPages.untyped.commandFor(r, c, "update", "channel", c.ID, "--address-file", "FILE")
	return channelForm{Channel: c, Recipients: strings.Join(c.To, ", ")}.page(channelPages.itemForm(r, "edit", c, command, nil)), nil
}

// channelSettings reads the fields that were edited. No template shows those with secrets.
func channelSettings(r *request) (s api.ChannelSettings) {
	for name, into := range map[string]**string{"address": &s.Address, "user": &s.User, "ca": &s.CA, "from": &s.From} {
		if r.edited(name) {
			*into = new(r.text(name))
		}
	}
	if password := r.Value("password"); password != "" {
		s.Password = &password
	}
	if r.edited("to") {
		s.To = nouns.Recipients(r.text("to"))
	}
	if r.edited("errors_only") {
		s.ErrorsOnly = new(r.text("errors_only") != "")
	}
	return s
}

func createChannel(r *request) (outcome, error) {
	wanted := api.CreateChannel{Name: r.text("name"), Type: cluster.ChannelType(r.text("type")), ChannelSettings: channelSettings(r)}
	c, err := r.Client.CreateChannel(r.Context(), wanted)
	return channelSaved(r, c, "was added. Send a test to see whether it works"), err
}

func updateChannel(r *request) (outcome, error) {
	wanted := api.UpdateChannel{ChannelSettings: channelSettings(r), NewSigningKey: r.text("new_signing_key") != ""}
	c, err := r.Client.UpdateChannel(r.Context(), r.PathValue("ref"), wanted)
	return channelSaved(r, c, "was saved"), err
}

// channelDone leads to a channel by its id, because outside a tenant a name means the cluster's.
func channelDone(r *request, c api.Channel, what string) outcome {
	return outcome{to: r.Back(r.Path("channels", c.ID)), notice: "Channel " + c.Name + " " + what + "."}
}

// channelSaved shows a new signing key without a redirect, because only this response has it.
func channelSaved(r *request, c api.Channel, what string) outcome {
	if c.SigningKey == "" {
		return channelDone(r, c, what)
	}
	return outcome{show: &page{template: "channel-key.html", Title: "Channel " + c.Name, Section: "channels", Crumbs: channelPages.crumbs(r), Data: c}}
}

func testChannel(r *request) (outcome, error) {
	c, err := channelPages.get(r)
	if err != nil {
		return outcome{}, err
	}
	result, err := r.Client.TestChannel(r.Context(), c.ID)
	if err == nil && !result.Delivered {
		err = invalid("the test was not delivered: %s", result.Text())
	}
	return channelDone(r, c, "got the test: "+result.Text()), err
}
