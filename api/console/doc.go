// Package console is the web console. It serves HTML pages at /ui/, rendered on the server from the responses of
// operations.
//
// Each page consists of a row in the table in console.go, a function that calls operations to load the page's data, and
// a template in pages/. A page posts its forms to its own URL, where a second function makes the change. The operations
// that a page calls are shown below it as equivalent CLI commands and REST calls (same.go). The script
// static/console.js only refetches the current page and swaps parts of it, so everything works without JavaScript.
//
// The most important invariant is that the console has no privileged access. It sees only the gate's responses to the
// visitor's session and the public information from the system door. Nodes keep no state about a visitor, so any node
// can serve the next page.
package console
