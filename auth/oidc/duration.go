package oidc

import (
	"fmt"
	"strconv"
)

// SessionDurationClaim is the claim with which an issuer limits the sessions of a token, as in AWS STS.
const SessionDurationClaim = "https://aws.amazon.com/session_duration"

// SessionDuration returns the seconds in the SessionDurationClaim, or 0 if the token has none. It returns false unless
// the claim is a positive whole number, or a string with one.
func (c *Claims) SessionDuration() (seconds int, ok bool) {
	value := c.all[SessionDurationClaim]
	if value == nil {
		return 0, true
	}
	n, err := strconv.ParseInt(fmt.Sprint(value), 10, 32)
	return int(n), err == nil && n > 0
}
