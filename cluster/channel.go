package cluster

import "time"

// ChannelType says how a channel delivers its messages.
type ChannelType string

// Types of channels.
const (
	ChannelMail    ChannelType = "mail"
	ChannelWebhook ChannelType = "webhook"
	ChannelSlack   ChannelType = "slack"
	ChannelDiscord ChannelType = "discord"
	ChannelNtfy    ChannelType = "ntfy"
	// ChannelHeartbeat gets no messages. The leader calls its URL periodically.
	ChannelHeartbeat ChannelType = "heartbeat"
)

// ChannelTypes lists all types of channels.
func ChannelTypes() []ChannelType {
	return []ChannelType{ChannelMail, ChannelWebhook, ChannelSlack, ChannelDiscord, ChannelNtfy, ChannelHeartbeat}
}

// CauseUndelivered is the cause of a channel whose last delivery has failed.
const CauseUndelivered Cause = "undelivered"

// Channel receives the changes of its tenant's status. Without a Tenant, it receives those of the
// whole cluster.
type Channel struct {
	ID         string      `json:"id"`
	Name       string      `json:"name"`
	Tenant     string      `json:"tenant"`
	Type       ChannelType `json:"type"`
	ErrorsOnly bool        `json:"errors_only,omitempty"`
	From       string      `json:"from,omitempty"` // of mail
	To         []string    `json:"to,omitempty"`
	// an operator chose the address, so it may be a private host, or lack TLS
	Trusted bool      `json:"trusted,omitempty"`
	Sealed  []byte    `json:"sealed"`  // the encrypted ChannelAccess
	Version uint64    `json:"version"` // increases when a waiting delivery should be retried at once
	Created time.Time `json:"created"`

	Told   []ToldEntry   `json:"told,omitempty"`   // includes what is in Outbox
	Outbox *Notification `json:"outbox,omitempty"` // the message that is being delivered
	// the state of its rate limit: each message moves this time further into the future
	Debt      time.Time `json:"debt,omitzero"`
	Delivered time.Time `json:"delivered,omitzero"` // the last message; or the first heartbeat after a failure
	Failing   time.Time `json:"failing,omitzero"`   // since when deliveries fail
	Reason    string    `json:"reason,omitempty"`   // why they fail; it has no part of the address
}

// ChannelAccess is the secret part of a channel.
type ChannelAccess struct {
	Address    string `json:"address"`
	User       string `json:"user,omitempty"`
	Password   string `json:"password,omitempty"`
	CA         string `json:"ca,omitempty"`          // in PEM format; it replaces the system's roots
	SigningKey string `json:"signing_key,omitempty"` // of a webhook
}

// ToldEntry records what a channel knows about an entry of the status.
type ToldEntry struct {
	Kind    string `json:"kind"`
	ID      string `json:"id,omitempty"`
	Name    string `json:"name,omitempty"`
	Tenant  string `json:"tenant,omitempty"`
	Cause   Cause  `json:"cause"`
	Level   int    `json:"level"` // 1 for a warning, 2 for an error, 3 for a missing node
	Similar int    `json:"similar,omitempty"`

	// the outage that it is part of, identified by the Unix time of its first message
	Outage int64 `json:"outage,omitempty"`
	Silent bool  `json:"silent,omitempty"` // it has joined its outage without a message
	Over   bool  `json:"over,omitempty"`   // it has ended before its outage, and no message says so yet

	Resolved time.Time `json:"resolved,omitzero"`  // when its end was announced
	Relapses int       `json:"relapses,omitempty"` // how often it has returned soon after that
}

// Notification is one message to a channel. A webhook receives it as JSON.
type Notification struct {
	ID         string    `json:"id"` // the same in each attempt to deliver it
	Time       time.Time `json:"time"`
	Test       bool      `json:"test,omitempty"`
	Cluster    string    `json:"cluster"`
	Channel    string    `json:"channel"`
	TenantName string    `json:"tenant_name,omitempty"` // empty for the whole cluster

	Appeared []Notice `json:"appeared,omitempty"` // new or worse, the worst first
	Improved []Notice `json:"improved,omitempty"` // less severe than before
	Resolved []Notice `json:"resolved,omitempty"`
	Omitted  int      `json:"omitted,omitempty"` // further changes that the lists have no room for

	// the number of entries in the status at Time
	Errors   int `json:"errors"`
	Warnings int `json:"warnings"`
}

// Notice is an entry of the status in a [Notification]. A resolved one has no Concern.
type Notice struct {
	Kind       string `json:"kind"`
	ID         string `json:"id,omitempty"`
	Name       string `json:"name"`
	TenantName string `json:"tenant_name,omitempty"`
	Project    string `json:"project,omitempty"`
	Similar    int    `json:"similar,omitempty"`
	*Concern
}
