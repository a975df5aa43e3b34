// Package objectstore runs the server-side encryption of SeaweedFS against a real cluster, as
// docs/integrations/storage.md describes it. Building SeaweedFS takes many minutes, so the test is skipped unless
// LOCKSTEP_WEED names its program.
package objectstore
