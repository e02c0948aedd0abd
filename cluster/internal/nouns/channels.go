package nouns

import (
	"strings"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/client"
)

// Channels receive notifications about the status.
var Channels = Noun[api.Channel]{
	Plural:   "channels",
	Name:     func(c api.Channel) string { return c.Name },
	Tenant:   func(c api.Channel) string { return c.Tenant },
	Columns:  "name, type, status, gets, id, reason",
	Details:  "name, type, status, gets, from, to, delivered, tenant, created, id, reason",
	Optional: "from, to",
	Values: map[string]func(api.Channel) string{
		"status": channelStatus,
		"gets":   channelContent,
		"to":     func(c api.Channel) string { return strings.Join(c.To, ", ") },
		"reason": func(c api.Channel) string { return c.Attention.Text() },
	},
	List:   (*client.Client).Channels,
	Get:    (*client.Client).Channel,
	Remove: (*client.Client).DeleteChannel,

	Attention: func(c api.Channel) *cluster.Concern { return c.Attention },
}

func channelStatus(c api.Channel) string {
	switch {
	case c.Attention != nil:
		return "failing"
	case c.Delivered.IsZero():
		return "untested"
	}
	return "ready"
}

func channelContent(c api.Channel) string {
	content := "errors and warnings"
	switch {
	case c.Type == cluster.ChannelHeartbeat:
		return "heartbeats"
	case c.ErrorsOnly:
		content = "errors"
	}
	if c.Tenant == "" {
		content += " of the whole cluster"
	}
	return content
}

// Recipients splits a list of mail addresses at its commas.
func Recipients(list string) (recipients []string) {
	for recipient := range strings.SplitSeq(list, ",") {
		recipients = append(recipients, strings.TrimSpace(recipient))
	}
	return recipients
}
