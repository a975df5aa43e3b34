// Package objectstore runs the server-side encryption of SeaweedFS against a real cluster, as docs/integrations/object-stores.md describes it. Building
// SeaweedFS takes many minutes, so the test needs the tag seaweedfs.
package objectstore
