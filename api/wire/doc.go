// Package wire defines the protocol between the REST door and its clients: the route table, the header names and the
// messages of the system routes. All other messages are in package kms.
//
// The door serves exactly Routes and the client calls exactly Routes, so every path, method and status is defined in
// one place.
package wire

// The HTTP headers of the REST door.
const (
	HeaderIndex    = "Lockstep-Index"     // response: version of the state that served the request, as EPOCH.INDEX
	HeaderMinIndex = "Lockstep-Min-Index" // request: oldest version of the state that may serve the request
	HeaderRegion   = "Lockstep-Region"    // request: the region; defaults to the first served region
	// HeaderAccount is a request header that selects the account whose trust anchors verify the client certificate. The
	// default is the operator account.
	HeaderAccount        = "Lockstep-Account"
	HeaderRequestID      = "X-Request-Id"    // response: identifies the request in the node's log and audit trail
	HeaderIdempotencyKey = "Idempotency-Key" // request: makes a retried write take effect only once
	// HeaderIfNewest is a request header with any value. A node that cannot rule out that another site has taken over
	// then does nothing, and refuses with ReasonCompareEpochs.
	HeaderIfNewest = "Lockstep-If-Newest"
	// HeaderUnconfirmed is a response header. It lists the nodes that did not confirm a change during the default wait
	// and may still serve without it, separated by commas.
	HeaderUnconfirmed = "Lockstep-Unconfirmed"
	// HeaderWarning is a response header. It says that a request succeeded, but may not have done what was meant.
	HeaderWarning = "Lockstep-Warning"
)

// ReasonCompareEpochs is the reason of a refusal for HeaderIfNewest. The client compares the epochs in its nodes'
// health, and sends the request to a node of the highest, without that header.
const ReasonCompareEpochs = "compare_epochs"
