package backup

import (
	"io/fs"
	"strings"
	"syscall"
	"testing"
)

func TestReadOnlyDestinationIsExplained(t *testing.T) {
	if why := publicFailureReason(&fs.PathError{Err: syscall.EROFS}); !strings.Contains(why, "ProtectSystem=full") {
		t.Error(why)
	}
}
