package autounseal

import (
	"fmt"
	"os"

	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/seal/tpm"
)

// variable is the environment as it counts for unsealing: backups may go to somebody else, with other credentials.
func variable(name string) string {
	const own = "LOCKSTEP_AUTO_UNSEAL_"
	for _, source := range []string{"AWS_ACCESS_KEY_ID", "AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_PROFILE"} {
		if os.Getenv(own+source) != "" && name != "HOME" && name != "USERPROFILE" {
			return os.Getenv(own + name)
		}
	}
	return os.Getenv(name)
}

// Provider returns the one at an address, which the environment says how to reach; nil when there is no address.
func Provider(at, node string, peers func(tpm.Key) provider.Provider) (provider.Provider, error) {
	if at == "" {
		return nil, nil
	}
	p, err := provider.New(at, provider.Node{Name: node, Env: variable, Peers: peers})
	if err != nil {
		return nil, fmt.Errorf("auto_unseal: %w", err)
	}
	return p, nil
}
