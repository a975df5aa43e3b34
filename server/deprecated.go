package server

import (
	"github.com/lockstep-kms/lockstep/server/offline"
	"github.com/lockstep-kms/lockstep/server/settings"
	"github.com/lockstep-kms/lockstep/storage"
)

// Deprecated: use package settings.
type (
	Setting = settings.Setting
)

// Deprecated: use package offline.
var (
	Fsck = offline.Fsck
)

// Deprecated: use storage.Report.
type FsckReport = storage.Report

// Deprecated: use TestHooks.
type Seams = TestHooks
