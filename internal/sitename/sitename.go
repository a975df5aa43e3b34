// Package sitename names sites in requests and messages. The nodes without the setting site form one unnamed site,
// which is "" in configuration and records, and None in the API. The functions accept both forms.
package sitename

// None stands for the unnamed site in the API. No configured site can have this name.
const None = "-"

// Stored returns the form that configuration and records use.
func Stored(site string) string {
	if site == None {
		return ""
	}
	return site
}

// Or returns "site NAME", or the given words for the unnamed site.
func Or(site, unnamed string) string {
	if Stored(site) == "" {
		return unnamed
	}
	return "site " + site
}

// At returns " at site NAME", or "" for the unnamed site.
func At(site string) string {
	if Stored(site) == "" {
		return ""
	}
	return " at site " + site
}

// Rejoin returns the command that brings back the site's nodes.
func Rejoin(site string) string {
	if Stored(site) == "" {
		return "lockstep operator rejoin"
	}
	return "lockstep operator site rejoin " + site
}
