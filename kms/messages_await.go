package kms

import "time"

// AwaitedSite describes a site whose nodes may still act on the state from before a change.
type AwaitedSite struct {
	Site string `json:"site"` // the name of the site
	// ServesUntil is the latest time until which its nodes that are out of contact may serve. It is absent if that time
	// is unknown, and does not cover the unfenced nodes.
	ServesUntil *time.Time `json:"serves_until,omitempty"`
	// Unfenced lists its nodes that are not known to have heard of a failover. If they run, they may serve for any
	// length of time.
	Unfenced []string `json:"unfenced,omitempty"`
}
