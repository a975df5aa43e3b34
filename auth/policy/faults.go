package policy

import (
	"slices"
	"strconv"
	"strings"
)

// The range of plausible times, in seconds since 1970: from 2001 to 2286. Milliseconds, and dates without separators
// such as 20991231, lie outside it.
const (
	earliestSeconds = 1e9
	latestSeconds   = 1e10 - 1
)

// Faults returns a sentence for each part of a document that parses, but gives access that its author cannot have
// meant. Parse accepts such documents, because stored ones must go on working. New ones should be refused.
func (d *Document) Faults() (faults []string) {
	add := func(fault string) {
		if fault != "" && !slices.Contains(faults, fault) {
			faults = append(faults, fault)
		}
	}
	for i := range d.statements {
		s := &d.statements[i]
		for _, p := range s.principals {
			if p.text != "*" || len(s.conditions) == 0 { // A condition such as sts:ExternalId may be a secret.
				add(d.openTrust(s, p.text))
			}
		}
		for _, c := range s.conditions {
			for _, value := range c.written.values {
				add(implausibleTime(c.written.operator, c.written.key, value))
			}
		}
	}
	return faults
}

// implausibleTime returns a sentence if a condition compares a time with a number that is no time in seconds.
func implausibleTime(operator, key, value string) string {
	isDate := strings.HasPrefix(operator, "Date") && len(value) != 4 // Four digits are a year.
	isEpoch := strings.HasPrefix(operator, "Numeric") && strings.EqualFold(key, "aws:EpochTime")
	seconds, err := strconv.ParseFloat(value, 64)
	if !(isDate || isEpoch) || err != nil || seconds == 0 || (seconds >= earliestSeconds && seconds <= latestSeconds) {
		return ""
	}
	return "The value " + quote(value) + " of " + operator + " counts as seconds since 1970, and is no plausible " +
		"time. Use seconds, or a Date operator with a time such as 2030-01-31T12:00:00Z."
}

// DeniedPrincipals returns the users, roles and sessions that the Deny statements name, sorted and without duplicates.
func (d *Document) DeniedPrincipals() (arns []string) {
	for i := range d.statements {
		s := &d.statements[i]
		for _, p := range s.principals {
			if s.deny && !s.notPrincipal && p.isIdentity() {
				arns = append(arns, p.text)
			}
		}
	}
	slices.Sort(arns)
	return slices.Compact(arns)
}
