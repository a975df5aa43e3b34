package cli

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/internal/platform"
	"github.com/lockstep-kms/lockstep/kms"
)

// SyncOutput makes a command's standard output survive a power cut, if that is a file and may be irreplaceable. Other
// output is left alone, so that a decrypted secret is not forced to disk.
//
// A failure is only a warning, because a script that repeated the command would truncate the file.
func (s Streams) SyncOutput(cmd *cobra.Command) {
	f, ok := s.Out.(*os.File)
	if !ok || !slices.ContainsFunc(strings.Fields(cmd.Annotations[OperationKey]), isUnrepeatable) {
		return
	}
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return
	}

	if err := platform.SyncWithName(f); err != nil {
		fmt.Fprintf(s.Err, "Warning: the output may not be on disk (%v). Copy it elsewhere now, and do not repeat "+
			"the command.\n", err)
	}
}

// isUnrepeatable reports whether an operation may return something that no later call returns again.
func isUnrepeatable(name string) bool {
	op, known := kms.OperationByName(name)
	return (known && op.Mutates) || strings.HasPrefix(name, "Generate") || slices.Contains(unrepeatable, name)
}

// unrepeatable lists the other operations that may.
var unrepeatable = []string{"Init", "CreateRootAccessKey", kms.OpEncapsulate.Name, kms.OpSaveSnapshot.Name,
	kms.OpRekeyStatus.Name}
