package client

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
)

// FromEnv returns a Client that is configured by the environment variables of the lockstep command. It does not
// connect.
//
//	LOCKSTEP_ADDR                                       the nodes' URLs, separated by commas; required
//	LOCKSTEP_CACERT                                     PEM file of the CAs to trust instead of the system's
//	LOCKSTEP_SESSION_TOKEN                              a session
//	LOCKSTEP_ACCESS_KEY_ID, LOCKSTEP_SECRET_ACCESS_KEY  an access key
//	LOCKSTEP_CLIENT_CERT, LOCKSTEP_CLIENT_KEY           PEM files of a client certificate and its key
//	LOCKSTEP_ROLE, LOCKSTEP_WEB_IDENTITY_TOKEN_FILE     a role, and an OIDC token to log in with; see [TokenFile]
//	LOCKSTEP_ACCOUNT, LOCKSTEP_REGION, LOCKSTEP_SITE    see [Config]
//	LOCKSTEP_SPREAD                                     "all", or a number; see [Config.Spread]
//
// One of the four credentials is required, and the first that is set identifies the caller. A client certificate is
// read again when it is renewed; see [RenewedCertificate].
//
// Unlike the command, FromEnv uses no profiles or saved logins, and fails if LOCKSTEP_PROFILE is set. A program under
// 'lockstep run' inherits credentials only with --keep-credentials.
func FromEnv() (*Client, error) {
	if os.Getenv("LOCKSTEP_PROFILE") != "" {
		return nil, errors.New("client: LOCKSTEP_PROFILE is set, but only the lockstep command reads profiles: " +
			"unset it, and set LOCKSTEP_ADDR and, for a private CA, LOCKSTEP_CACERT")
	}
	cfg := Config{
		AccessKeyID:     os.Getenv("LOCKSTEP_ACCESS_KEY_ID"),
		SecretAccessKey: os.Getenv("LOCKSTEP_SECRET_ACCESS_KEY"),
		SessionToken:    os.Getenv("LOCKSTEP_SESSION_TOKEN"),
		Account:         os.Getenv("LOCKSTEP_ACCOUNT"),
		Region:          os.Getenv("LOCKSTEP_REGION"),
		Site:            os.Getenv("LOCKSTEP_SITE"),
	}
	for addr := range strings.SplitSeq(os.Getenv("LOCKSTEP_ADDR"), ",") {
		if addr = strings.TrimSpace(addr); addr != "" {
			cfg.Addrs = append(cfg.Addrs, addr)
		}
	}
	var err error
	if cfg.Spread, err = spreadFromEnv(); err != nil {
		return nil, err
	}
	if cfg.TLS, err = tlsFromEnv(); err != nil {
		return nil, err
	}
	if all := cfg.TLS.Certificates; len(all) > 0 {
		cfg.Certificate = RenewedCertificate(all[0], os.Getenv("LOCKSTEP_CLIENT_CERT"),
			os.Getenv("LOCKSTEP_CLIENT_KEY"))
	}
	c, err := New(cfg)
	if err != nil { // That error quotes the address, which may contain a password.
		return nil, errors.New("client: set LOCKSTEP_ADDR to the nodes' URLs, separated by commas, " +
			"such as https://kms1.example.com:8200")
	}
	if err := identityFromEnv(&c.cfg); err != nil {
		return nil, err
	}
	return c, nil
}

func spreadFromEnv() (int, error) {
	text := os.Getenv("LOCKSTEP_SPREAD")
	if text == "all" {
		return SpreadAll, nil
	}

	n, err := strconv.ParseUint(cmp.Or(text, "0"), 10, 31)
	if err != nil {
		return 0, errors.New("client: set LOCKSTEP_SPREAD to all, or to the number of addresses to spread calls over")
	}
	return int(n), nil
}

// identityFromEnv checks that cfg has an identity, or gives it that of the token file.
func identityFromEnv(cfg *Config) error {
	const accessKey = "LOCKSTEP_ACCESS_KEY_ID and LOCKSTEP_SECRET_ACCESS_KEY"
	file := TokenFile{Path: os.Getenv(tokenFileVariable), Role: os.Getenv(roleVariable), Account: cfg.Account}
	switch {
	case cfg.SessionToken != "":
		return nil
	case (cfg.AccessKeyID == "") != (cfg.SecretAccessKey == ""):
		return errors.New("client: the access key is incomplete: set both " + accessKey)
	case cfg.AccessKeyID != "" || len(cfg.TLS.Certificates) > 0:
		return nil
	case file.Role == "" && file.Path == "":
		return errors.New("client: no credentials are set: set " + accessKey + ", or " + roleVariable + " and " +
			tokenFileVariable + "; under 'lockstep run', add --keep-credentials")
	}
	if err := file.check(); err != nil {
		return fmt.Errorf("client: %w", err)
	}
	cfg.Session = file.Session()
	return nil
}

func tlsFromEnv() (*tls.Config, error) {
	ca, caErr := readEnvFile("LOCKSTEP_CACERT")
	cert, certErr := readEnvFile("LOCKSTEP_CLIENT_CERT")
	key, keyErr := readEnvFile("LOCKSTEP_CLIENT_KEY")
	defer clear(key)
	if err := errors.Join(caErr, certErr, keyErr); err != nil {
		return nil, err
	}
	cfg := &tls.Config{MinVersion: tls.VersionTLS12}
	if ca != nil {
		cfg.RootCAs = x509.NewCertPool()
		if !cfg.RootCAs.AppendCertsFromPEM(ca) {
			return nil, errors.New("client: the file in LOCKSTEP_CACERT has no PEM certificate: " +
				"set the variable to the path of the cluster's ca.pem")
		}
	}
	if cert != nil || key != nil {
		pair, err := tls.X509KeyPair(cert, key)
		if err != nil {
			return nil, fmt.Errorf("client: set LOCKSTEP_CLIENT_CERT and LOCKSTEP_CLIENT_KEY to the PEM files of a "+
				"certificate (first in its file) and its key (without a passphrase): %w", err)
		}
		cfg.Certificates = []tls.Certificate{pair}
	}
	return cfg, nil
}

// readEnvFile reads the file that a variable names. The content is nil only if the variable is unset, or on an error.
func readEnvFile(variable string) ([]byte, error) {
	path := os.Getenv(variable)
	if path == "" {
		return nil, nil
	}
	content, err := readFile(path, maxPEMBytes)
	if err != nil {
		return nil, fmt.Errorf("client: set %s to the path of a readable PEM file: %w", variable, err)
	}
	return content, nil
}
