package kms

import "time"

// Requests and responses for searching keys.
type (
	// SearchKeysRequest searches the keys of the account and region. It finds only keys that the caller may describe.
	// Results are ordered by key id. A page can be short or even empty although more keys follow. The search is
	// complete only when the response has no marker.
	SearchKeysRequest struct {
		// Query is a list of search words. Each word must occur in an alias, the description, a tag (KEY=VALUE) or the
		// id of the key. Case is ignored.
		Query    string `json:"-" query:"query" is:"noted,Search"`
		KeyState string `json:"-" query:"state" is:"noted,Search"` // the key state to filter by
		KeySpec  string `json:"-" query:"spec" is:"noted,Search"`  // the key spec to filter by
		Limit    int    `json:"-" query:"limit" is:"noted,Page100"`
		Marker   string `json:"-" query:"marker" is:"noted"`
		// Usage specifies whether to ask all nodes for the last use of each key.
		Usage bool `json:"-" query:"usage" is:"noted"`
	}

	// FoundKey is a key that matches a search.
	FoundKey struct {
		KeyID       string    `json:"key_id"`
		ARN         string    `json:"arn"`
		KeyState    KeyState  `json:"key_state"`
		KeySpec     KeySpec   `json:"key_spec"`
		Description string    `json:"description"`
		CreatedAt   time.Time `json:"created_at"`
		Aliases     []string  `json:"aliases,omitempty"` // the key's aliases, if the caller may list aliases
		Tags        []Tag     `json:"tags,omitempty"`    // the key's tags, if the caller may list them
		// Due is the time of the key's next scheduled event: deletion, expiry of its material, or rotation.
		Due *time.Time `json:"due,omitempty"`
		// DueEvent is the name that the next scheduled event will have in the audit log.
		DueEvent string `json:"due_event,omitempty"`

		// LastUsedAt is the time of the last known use. It is returned only if usage was requested.
		LastUsedAt time.Time `json:"last_used_at,omitzero"`
		// TrackedSince is the key's creation time, or the time of a later restore or recovery, which can lose uses.
		// It is absent if usage was not requested or cannot be read.
		TrackedSince time.Time `json:"tracked_since,omitzero"`
		// ProtectsSecrets is true if secrets are encrypted under the key. It is returned only if usage was requested.
		ProtectsSecrets bool `json:"protects_secrets,omitzero"`
	}

	// SearchKeysAnswer is one page of the keys that match.
	SearchKeysAnswer struct {
		Keys       []FoundKey `json:"keys"`
		NextMarker string     `json:"next_marker,omitempty"`
		// SilentNodes is the number of nodes that did not report the requested usage. Their uses may be missing.
		SilentNodes int `json:"silent_nodes,omitzero"`
	}
)
