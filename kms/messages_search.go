package kms

import "time"

// The messages of the search for keys.
type (
	// SearchKeysRequest finds keys of the account and region that the caller may describe, in the order of their ids. A page can be
	// shorter than its limit, even empty, although more follow: only the answer's marker tells.
	SearchKeysRequest struct {
		Query    string `json:"-" query:"query" is:"noted,Search"` // words, each a part of an alias, the description, a tag (KEY=VALUE) or the id, in any case
		KeyState string `json:"-" query:"state" is:"noted,Search"` // only keys in this state
		KeySpec  string `json:"-" query:"spec" is:"noted,Search"`  // only keys of this spec
		Limit    int    `json:"-" query:"limit" is:"noted,Page100"`
		Marker   string `json:"-" query:"marker" is:"noted"`
	}

	// FoundKey is one key of a search.
	FoundKey struct {
		KeyID       string     `json:"key_id"`
		ARN         string     `json:"arn"`
		KeyState    KeyState   `json:"key_state"`
		KeySpec     KeySpec    `json:"key_spec"`
		Description string     `json:"description"`
		CreatedAt   time.Time  `json:"created_at"`
		Aliases     []string   `json:"aliases,omitempty"`   // if the caller may list aliases
		Tags        []Tag      `json:"tags,omitempty"`      // if the caller may list the key's tags
		Due         *time.Time `json:"due,omitempty"`       // when the key is deleted, or its material expires, or it is rotated
		DueEvent    string     `json:"due_event,omitempty"` // which of them, as the audit trail will call it
	}

	// SearchKeysAnswer is one page of the keys that match.
	SearchKeysAnswer struct {
		Keys       []FoundKey `json:"keys"`
		NextMarker string     `json:"next_marker,omitempty"`
	}
)
