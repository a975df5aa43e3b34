// Package console is the door for people: pages at /ui/, rendered here from the answers of operations.
//
// A page is a row of the table in console.go, a function that asks operations (ask) and a template in pages/. Its forms are posted to
// its own address, where a second function changes something (change). What a page asks is shown below it as commands and REST calls
// (same.go). static/console.js only fetches the same page again and swaps parts of it, so everything works without it.
//
// The invariant that matters most: the console has no way of its own to anything. It sees what the gate answers to the visitor's
// session, and what the system door tells everybody. A node keeps nothing of a visitor, so any node serves the next page.
package console
