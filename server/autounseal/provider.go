package autounseal

import (
	"fmt"
	"os"
	"strings"

	"github.com/lockstep-kms/lockstep/seal/provider"
	"github.com/lockstep-kms/lockstep/seal/tpm"
)

// own is the prefix of the variables that are meant for the provider.
const own = "LOCKSTEP_AUTO_UNSEAL_"

// programEnv returns the variables that are meant for the provider, without their prefix. A program gets no others,
// because those hold the node's credentials.
func programEnv() (env []string) {
	for _, variable := range os.Environ() {
		if rest, ok := strings.CutPrefix(variable, own); ok {
			env = append(env, rest)
		}
	}
	return env
}

// getenv returns an environment variable for the auto-unseal provider. If AWS credentials are set with the prefix
// LOCKSTEP_AUTO_UNSEAL_, it reads the prefixed variables, because backups may use different credentials.
func getenv(name string) string {
	for _, source := range []string{"AWS_ACCESS_KEY_ID", "AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_PROFILE"} {
		if os.Getenv(own+source) != "" && name != "HOME" && name != "USERPROFILE" {
			return os.Getenv(own + name)
		}
	}
	return os.Getenv(name)
}

// Provider returns the provider at the given address, configured from the environment. It returns nil if the address is
// empty.
func Provider(at, node, dataDir string, peers func(tpm.Key) provider.Provider) (provider.Provider, error) {
	if at == "" {
		return nil, nil
	}
	p, err := provider.New(at, provider.Node{Name: node, Env: getenv, Peers: peers,
		DataDir: dataDir, ProgramEnv: programEnv()})
	if err != nil {
		return nil, fmt.Errorf("auto_unseal: %w", err)
	}
	return p, nil
}
