package keycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/lockstep-kms/lockstep/api/client"
	"github.com/lockstep-kms/lockstep/cmd/lockstep/internal/cli"
	"github.com/lockstep-kms/lockstep/kms"
)

const storeHelp = `With an external key store, data is protected by two layers of encryption. One
layer uses key material in the cluster. The other uses a key in your HSM or key
manager. The nodes reach that system through an external key store (XKS) proxy.
Create a key store, connect it, and then create keys in it with
'lockstep key create --custom-key-store-id ID --xks-key-id ID'.

The key_store_hosts setting in each node's configuration must allow the proxy's
address. AWS CloudHSM and VPC endpoint services are not supported.`

func (a commands) store() *cobra.Command {
	return cli.Group("custom-key-store", "Manage external key stores backed by an HSM", storeHelp,
		a.storeCreate(), a.storeUpdate(), a.storeList(),
		a.singleStoreCommand("delete", "Delete a disconnected key store that has no keys", "deleted",
			(*client.Client).DeleteCustomKeyStore, "DeleteCustomKeyStore"),
		a.singleStoreCommand("connect", "Check a key store's proxy, and make its keys available", "connected",
			connectStore, "ConnectCustomKeyStore"),
		a.singleStoreCommand("disconnect", "Make a key store's keys unavailable until you reconnect it",
			"disconnected",
			(*client.Client).DisconnectCustomKeyStore, "DisconnectCustomKeyStore"))
}

// connectStore reads the state back, because the operation succeeds even if the connection fails.
func connectStore(c *client.Client, ctx context.Context, r *kms.CustomKeyStoreRequest, opts ...client.Option) error {
	if err := c.ConnectCustomKeyStore(ctx, r, opts...); err != nil {
		return err
	}
	a, err := c.DescribeCustomKeyStores(ctx, &kms.DescribeCustomKeyStoresRequest{CustomKeyStoreID: r.CustomKeyStoreID})
	if err != nil {
		return fmt.Errorf("the connect request was accepted, but the key store's state could not be read: %w", err)
	}
	for _, s := range a.CustomKeyStores {
		if s.ConnectionState == kms.StoreFailed {
			return fmt.Errorf("%s: %s Run 'lockstep custom-key-store disconnect %s' before you update or reconnect "+
				"the key store",
				kms.Printable(s.ConnectionErrorCode), kms.Printable(s.ConnectionErrorMessage), r.CustomKeyStoreID)
		}
	}
	return nil
}

// storeBackend holds the flags that say where a key store keeps its keys. Secrets are read from files, so that they do
// not appear in process listings.
type storeBackend struct {
	request                  kms.CreateCustomKeyStoreRequest
	accessKeyID              string
	passwordFile, secretFile string
}

func (b *storeBackend) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&b.request.CloudHsmClusterID, "cloud-hsm-cluster-id", "", "for CloudHSM (not supported)")
	f.StringVar(&b.passwordFile, "password-file", "", "for CloudHSM (not supported)")
	f.StringVar(&b.request.XksProxyUriEndpoint, "xks-endpoint", "", "https://HOST[:PORT] of the proxy")
	f.StringVar(&b.request.XksProxyUriPath, "xks-path", "", "path of the proxy's API: [/PREFIX]/kms/xks/v1")
	cli.EnumVar(cmd, &b.request.XksProxyConnectivity, "xks-connectivity", kms.XksProxyConnectivities,
		"only PUBLIC_ENDPOINT, the default, is supported")
	f.StringVar(&b.request.XksProxyVpcEndpointServiceName, "xks-vpc-service", "", "for a VPC (not supported)")
	f.StringVar(&b.request.XksProxyVpcEndpointServiceOwner, "xks-vpc-owner", "", "for a VPC (not supported)")
	f.StringVar(&b.accessKeyID, "xks-access-key-id", "",
		"access key ID for the proxy; requires --xks-secret-file")
	f.StringVar(&b.secretFile, "xks-secret-file", "",
		"file with the secret access key for the proxy, or - for standard input")
	cmd.MarkFlagsRequiredTogether("xks-access-key-id", "xks-secret-file")
	cmd.MarkFlagsMutuallyExclusive("password-file", "xks-secret-file")
}

// readSecrets loads the secrets from the files that the flags name.
func (b *storeBackend) readSecrets(a commands) (err error) {
	if b.passwordFile != "" {
		if b.request.KeyStorePassword, err = a.readSecret(b.passwordFile); err != nil {
			return err
		}
	}
	if b.secretFile != "" {
		secret, err := a.readSecret(b.secretFile)
		if err != nil {
			return err
		}
		b.request.XksProxyAuthenticationCredential = &kms.XksProxyAuthenticationCredential{
			AccessKeyID: kms.SensitiveString(b.accessKeyID), RawSecretAccessKey: secret,
		}
	}
	return nil
}

// readSecret returns the secret in a file, without the trailing newline that editors add.
func (a commands) readSecret(file string) (kms.SensitiveString, error) {
	b, err := a.ReadText(file)
	return kms.SensitiveString(strings.TrimRight(string(b), "\r\n")), err
}

func (a commands) storeCreate() *cobra.Command {
	var b storeBackend
	var anchorFile string
	cmd := &cobra.Command{
		Use: "create NAME", Short: "Create a key store", Args: cli.Exactly("NAME"),
		Long: "Creates an external key store after testing its proxy. Connect the store before you use it.\n\n" +
			storeHelp,
		Example: "  lockstep custom-key-store create hsm --xks-endpoint https://xks.example " +
			"--xks-access-key-id ABCDEFGHIJKLMNOPQRST --xks-secret-file xks.txt",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := b.readSecrets(a); err != nil {
				return err
			}
			if anchorFile != "" {
				pem, err := a.ReadPEM(anchorFile)
				if err != nil {
					return err
				}
				b.request.TrustAnchorCertificate = string(pem)
			}
			b.request.CustomKeyStoreName = args[0]
			if r := &b.request; r.CloudHsmClusterID == "" {
				r.CustomKeyStoreType = cmp.Or(r.CustomKeyStoreType, kms.ExternalKeyStore)
				r.XksProxyConnectivity = cmp.Or(r.XksProxyConnectivity, kms.PublicEndpoint)
				r.XksProxyUriPath = cmp.Or(r.XksProxyUriPath, "/kms/xks/v1")
				if r.XksProxyUriEndpoint == "" || r.XksProxyAuthenticationCredential == nil {
					return errors.New("a key store needs --xks-endpoint, --xks-access-key-id and --xks-secret-file")
				}
			}
			return cli.Run(cmd.Context(), a.App, (*client.Client).CreateCustomKeyStore, &b.request,
				func(w io.Writer, answer *kms.CreateCustomKeyStoreAnswer) {
					cli.Pairs(w, "KEY STORE ID", answer.CustomKeyStoreID, "STATE", kms.StoreDisconnected,
						"NEXT", cli.Advice(w, "lockstep custom-key-store connect "+answer.CustomKeyStoreID))
				})
		},
	}
	cli.EnumVar(cmd, &b.request.CustomKeyStoreType, "type", kms.CustomKeyStoreTypes,
		"only EXTERNAL_KEY_STORE, the default, is supported")
	b.addFlags(cmd)
	cmd.Flags().StringVar(&anchorFile, "trust-anchor-file", "", "for CloudHSM (not supported)")
	return cli.Calls(a.WriteFlags(cmd), "CreateCustomKeyStore")
}

func (a commands) storeUpdate() *cobra.Command {
	var b storeBackend
	var name string
	cmd := &cobra.Command{
		Use: "update KEY-STORE-ID", Short: "Change a key store", Args: cli.Exactly("KEY-STORE-ID"),
		Long: `Change the name, address or credential of a key store. The new settings are
tested against the proxy before they are saved, and must give access to the same
external keys as the old settings. Before you change the endpoint, disconnect
the key store.`,
		Example: "  lockstep custom-key-store update cks-1234567890abcdef0 --name other",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := b.readSecrets(a); err != nil {
				return err
			}
			r := &kms.UpdateCustomKeyStoreRequest{
				CustomKeyStoreID: args[0], NewCustomKeyStoreName: name,
				CloudHsmClusterID: b.request.CloudHsmClusterID, KeyStorePassword: b.request.KeyStorePassword,
				XksProxyUriEndpoint: b.request.XksProxyUriEndpoint, XksProxyUriPath: b.request.XksProxyUriPath,
				XksProxyConnectivity:             b.request.XksProxyConnectivity,
				XksProxyVpcEndpointServiceName:   b.request.XksProxyVpcEndpointServiceName,
				XksProxyVpcEndpointServiceOwner:  b.request.XksProxyVpcEndpointServiceOwner,
				XksProxyAuthenticationCredential: b.request.XksProxyAuthenticationCredential,
			}
			if *r == (kms.UpdateCustomKeyStoreRequest{CustomKeyStoreID: args[0]}) {
				return errors.New("nothing to change: specify --name, --xks-endpoint, --xks-path or a credential")
			}
			return cli.Run(cmd.Context(), a.App, cli.NoResponse((*client.Client).UpdateCustomKeyStore), r,
				func(w io.Writer, _ *kms.Empty) { fmt.Fprintf(w, "%s is changed.\n", args[0]) })
		},
	}
	b.addFlags(cmd)
	cmd.Flags().StringVar(&name, "name", "", "new name of the key store")
	return cli.Calls(a.WriteFlags(cmd), "UpdateCustomKeyStore")
}

// storeMethod is a client method that operates on one key store.
type storeMethod = func(*client.Client, context.Context, *kms.CustomKeyStoreRequest, ...client.Option) error

// singleStoreCommand returns a command that runs one operation on a key store. The parameter done is the store's
// resulting state, as the output words it, such as "deleted".
func (a commands) singleStoreCommand(verb, short, done string, method storeMethod, operation string) *cobra.Command {
	cmd := &cobra.Command{
		Use: verb + " KEY-STORE-ID", Short: short, Args: cli.Exactly("KEY-STORE-ID"),
		Long:    short + ".\n\n" + storeHelp,
		Example: "  lockstep custom-key-store " + verb + " cks-1234567890abcdef0",
		RunE: func(cmd *cobra.Command, args []string) error {
			return cli.Run(cmd.Context(), a.App, cli.NoResponse(method),
				&kms.CustomKeyStoreRequest{CustomKeyStoreID: args[0]},
				func(w io.Writer, _ *kms.Empty) { fmt.Fprintf(w, "%s is %s.\n", args[0], done) })
		},
	}
	return cli.Calls(a.WriteFlags(cmd), operation)
}

func (a commands) storeList() *cobra.Command {
	var r kms.DescribeCustomKeyStoresRequest
	page := cli.Page{Limit: &r.Limit, Marker: &r.Marker}
	cmd := &cobra.Command{
		Use: "list", Short: "List key stores", Args: cobra.NoArgs,
		Long:    "List key stores. With --id or --name, show that key store's proxy and any connection error.",
		Example: "  lockstep custom-key-store list\n  lockstep custom-key-store list --name hsm",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.List(cmd.Context(), a.App, (*client.Client).DescribeCustomKeyStores, &r, page,
				func(all *kms.DescribeCustomKeyStoresAnswer) (*[]kms.CustomKeyStoreEntry, *string) {
					return &all.CustomKeyStores, &all.NextMarker
				},
				func(w io.Writer, stores []kms.CustomKeyStoreEntry) {
					if len(stores) == 1 && cmp.Or(r.CustomKeyStoreID, r.CustomKeyStoreName) != "" {
						describeStore(w, stores[0])
						return
					}
					cli.Row(w, "KEY STORE ID", "NAME", "TYPE", "STATE", "CREATED")
					cli.Spare(w, "CREATED")
					for _, s := range stores {
						cli.Row(w, s.CustomKeyStoreID, s.CustomKeyStoreName, s.CustomKeyStoreType, s.ConnectionState, s.CreationDate)
					}
				})
		},
	}
	cmd.Flags().StringVar(&r.CustomKeyStoreID, "id", "", "show only the key store with this ID")
	cmd.Flags().StringVar(&r.CustomKeyStoreName, "name", "", "show only the key store with this name")
	cmd.MarkFlagsMutuallyExclusive("id", "name")
	cli.PageFlags(cmd, page)
	return cli.Calls(cmd, "DescribeCustomKeyStores")
}

func describeStore(w io.Writer, s kms.CustomKeyStoreEntry) {
	cli.Pairs(w, "KEY STORE ID", s.CustomKeyStoreID, "NAME", s.CustomKeyStoreName, "STATE", s.ConnectionState,
		"CREATED", s.CreationDate)
	if p := s.XksProxyConfiguration; p != nil {
		cli.Pairs(w, "ENDPOINT", p.UriEndpoint, "PATH", p.UriPath, "ACCESS KEY ID", string(p.AccessKeyID))
	}
	cli.NonZeroPairs(w, "ERROR", s.ConnectionErrorCode, "REASON", s.ConnectionErrorMessage)
}
