package api

import (
	"time"

	"github.com/ciaocloud/ciao/cluster"
)

// ChangeChannel is the type of a change of a channel.
const ChangeChannel = "channel"

// Channel receives notifications about the status. Its address and credentials are never returned.
type Channel struct {
	ID         string              `json:"id"`
	Name       string              `json:"name"`
	Tenant     string              `json:"tenant,omitempty" doc:"absent for a channel that gets the status of the whole cluster"`
	Type       cluster.ChannelType `json:"type"`
	ErrorsOnly bool                `json:"errors_only,omitempty"`
	From       string              `json:"from,omitempty" doc:"hidden from viewers"`
	To         []string            `json:"to,omitempty" doc:"hidden from viewers"`
	Trusted    bool                `json:"trusted,omitempty" doc:"an operator has chosen its address"`
	Created    time.Time           `json:"created"`
	Delivered  time.Time           `json:"delivered,omitzero" doc:"when it last got a message; for a heartbeat, since when it works"`
	Waiting    bool                `json:"waiting,omitempty" doc:"a message has not been delivered yet"`
	Attention  *cluster.Concern    `json:"attention,omitempty"`
	SigningKey string              `json:"signing_key,omitempty" doc:"of a webhook; only in the response that generates it"`
}

// ChannelSettings are the mutable settings of a channel. Absent ones are unchanged.
type ChannelSettings struct {
	Address    *string  `json:"address,omitempty" doc:"https://HOST/PATH; for mail smtp://HOST[:PORT] or smtps://HOST[:PORT]. It drops the earlier user, password and CA"`
	User       *string  `json:"user,omitempty" doc:"for SMTP, or HTTP's basic authentication"`
	Password   *string  `json:"password,omitempty" doc:"or an access token of ntfy"`
	CA         *string  `json:"ca,omitempty" doc:"certificates in PEM format, for a server with a private CA"`
	From       *string  `json:"from,omitempty" doc:"the sender of mail"`
	To         []string `json:"to,omitempty" doc:"the recipients of mail"`
	ErrorsOnly *bool    `json:"errors_only,omitempty" doc:"leave out warnings"`
}

// CreateChannel adds a channel. An operator who names no tenant adds one for the whole cluster.
type CreateChannel struct {
	Name string              `json:"name"`
	Type cluster.ChannelType `json:"type" doc:"mail, webhook, slack, discord, ntfy or heartbeat"`
	ChannelSettings
}

// UpdateChannel changes a channel.
type UpdateChannel struct {
	ChannelSettings
	NewSigningKey bool `json:"new_signing_key,omitempty" doc:"replace the key of a webhook"`
}

// ChannelTest is the result of sending a test.
type ChannelTest struct {
	Delivered bool   `json:"delivered"`
	Outcome   string `json:"outcome" doc:"the receiver's status code, or why there is none"`
	Answer    string `json:"answer,omitempty" doc:"the beginning of the receiver's own words"`
}

// Text is the outcome with the answer.
func (t ChannelTest) Text() string {
	if t.Answer == "" {
		return t.Outcome
	}
	return t.Outcome + ": " + t.Answer
}
