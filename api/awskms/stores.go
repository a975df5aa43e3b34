package awskms

import (
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/paging"
)

// These are the requests and responses of the operations on custom key stores, which keep keys outside the cluster.
type (
	xksCredential struct {
		AccessKeyID        *kms.SensitiveString `json:"AccessKeyId" is:"required,XksAccessKey"`
		RawSecretAccessKey *kms.SensitiveString `json:"RawSecretAccessKey" is:"required,XksSecret"`
	}

	createStoreInput struct {
		CustomKeyStoreName               string                   `json:"CustomKeyStoreName" is:"required,StoreName"`
		CloudHsmClusterID                string                   `json:"CloudHsmClusterId" is:"HsmCluster"`
		TrustAnchorCertificate           string                   `json:"TrustAnchorCertificate" is:"TrustAnchor"`
		KeyStorePassword                 kms.SensitiveString      `json:"KeyStorePassword" is:"StorePassword"`
		CustomKeyStoreType               kms.CustomKeyStoreType   `json:"CustomKeyStoreType"`
		XksProxyURIEndpoint              string                   `json:"XksProxyUriEndpoint" is:"XksEndpoint"`
		XksProxyURIPath                  string                   `json:"XksProxyUriPath" is:"XksPath"`
		XksProxyVpcEndpointServiceName   string                   `json:"XksProxyVpcEndpointServiceName" is:"XksVpc"`
		XksProxyVpcEndpointServiceOwner  string                   `json:"XksProxyVpcEndpointServiceOwner" is:"XksVpcOwner"`
		XksProxyAuthenticationCredential *xksCredential           `json:"XksProxyAuthenticationCredential"`
		XksProxyConnectivity             kms.XksProxyConnectivity `json:"XksProxyConnectivity"`
	}

	updateStoreInput struct {
		CustomKeyStoreID                 string                   `json:"CustomKeyStoreId" is:"required,StoreID"`
		NewCustomKeyStoreName            string                   `json:"NewCustomKeyStoreName" is:"StoreName"`
		KeyStorePassword                 kms.SensitiveString      `json:"KeyStorePassword" is:"StorePassword"`
		CloudHsmClusterID                string                   `json:"CloudHsmClusterId" is:"HsmCluster"`
		XksProxyURIEndpoint              string                   `json:"XksProxyUriEndpoint" is:"XksEndpoint"`
		XksProxyURIPath                  string                   `json:"XksProxyUriPath" is:"XksPath"`
		XksProxyVpcEndpointServiceName   string                   `json:"XksProxyVpcEndpointServiceName" is:"XksVpc"`
		XksProxyVpcEndpointServiceOwner  string                   `json:"XksProxyVpcEndpointServiceOwner" is:"XksVpcOwner"`
		XksProxyAuthenticationCredential *xksCredential           `json:"XksProxyAuthenticationCredential"`
		XksProxyConnectivity             kms.XksProxyConnectivity `json:"XksProxyConnectivity"`
	}

	storeInput struct {
		CustomKeyStoreID string `json:"CustomKeyStoreId" is:"required,StoreID"`
	}

	storesInput struct {
		CustomKeyStoreID   string `json:"CustomKeyStoreId" is:"StoreID"`
		CustomKeyStoreName string `json:"CustomKeyStoreName" is:"StoreName"`
		Limit              *int   `json:"Limit" is:"Page1000"`
		Marker             string `json:"Marker" is:"Marker"`
	}

	storeOutput struct {
		CustomKeyStoreID string `json:"CustomKeyStoreId,omitempty"`
	}

	storesOutput struct {
		CustomKeyStores []storeEntry `json:"CustomKeyStores"`
		NextMarker      string       `json:"NextMarker,omitempty"`
		Truncated       bool         `json:"Truncated"`
	}

	storeEntry struct {
		CustomKeyStoreID       string                 `json:"CustomKeyStoreId,omitempty"`
		CustomKeyStoreName     string                 `json:"CustomKeyStoreName,omitempty"`
		CloudHsmClusterID      string                 `json:"CloudHsmClusterId,omitempty"`
		TrustAnchorCertificate string                 `json:"TrustAnchorCertificate,omitempty"`
		ConnectionState        kms.ConnectionState    `json:"ConnectionState,omitempty"`
		ConnectionErrorCode    string                 `json:"ConnectionErrorCode,omitempty"`
		CreationDate           unixMillis             `json:"CreationDate,omitzero"`
		CustomKeyStoreType     kms.CustomKeyStoreType `json:"CustomKeyStoreType,omitempty"`
		XksProxyConfiguration  *xksConfiguration      `json:"XksProxyConfiguration,omitempty"`
	}

	xksConfiguration struct {
		Connectivity            kms.XksProxyConnectivity `json:"Connectivity,omitempty"`
		AccessKeyID             kms.SensitiveString      `json:"AccessKeyId,omitempty"`
		URIEndpoint             string                   `json:"UriEndpoint,omitempty"`
		URIPath                 string                   `json:"UriPath,omitempty"`
		VpcEndpointServiceName  string                   `json:"VpcEndpointServiceName,omitempty"`
		VpcEndpointServiceOwner string                   `json:"VpcEndpointServiceOwner,omitempty"`
	}
)

func storeActions() []*action {
	return []*action{
		bind(kms.OpCreateCustomKeyStore,
			func(in *createStoreInput) (*kms.CreateCustomKeyStoreRequest, error) {
				return &kms.CreateCustomKeyStoreRequest{CustomKeyStoreName: in.CustomKeyStoreName, CustomKeyStoreType: in.CustomKeyStoreType,
					CloudHsmClusterID: in.CloudHsmClusterID, TrustAnchorCertificate: in.TrustAnchorCertificate, KeyStorePassword: in.KeyStorePassword,
					XksProxyUriEndpoint: in.XksProxyURIEndpoint, XksProxyUriPath: in.XksProxyURIPath,
					XksProxyVpcEndpointServiceName: in.XksProxyVpcEndpointServiceName, XksProxyVpcEndpointServiceOwner: in.XksProxyVpcEndpointServiceOwner,
					XksProxyAuthenticationCredential: in.XksProxyAuthenticationCredential.toRequest(),
					XksProxyConnectivity:             in.XksProxyConnectivity}, nil
			},
			func(_ *kms.CreateCustomKeyStoreRequest, a *kms.CreateCustomKeyStoreAnswer) *storeOutput {
				return (*storeOutput)(a)
			}),
		bind(kms.OpUpdateCustomKeyStore,
			func(in *updateStoreInput) (*kms.UpdateCustomKeyStoreRequest, error) {
				return &kms.UpdateCustomKeyStoreRequest{CustomKeyStoreID: in.CustomKeyStoreID, NewCustomKeyStoreName: in.NewCustomKeyStoreName,
					CloudHsmClusterID: in.CloudHsmClusterID, KeyStorePassword: in.KeyStorePassword,
					XksProxyUriEndpoint: in.XksProxyURIEndpoint, XksProxyUriPath: in.XksProxyURIPath,
					XksProxyVpcEndpointServiceName: in.XksProxyVpcEndpointServiceName, XksProxyVpcEndpointServiceOwner: in.XksProxyVpcEndpointServiceOwner,
					XksProxyAuthenticationCredential: in.XksProxyAuthenticationCredential.toRequest(),
					XksProxyConnectivity:             in.XksProxyConnectivity}, nil
			}, emptyOutput[kms.UpdateCustomKeyStoreRequest, kms.Empty]),
		bind(kms.OpDeleteCustomKeyStore, toStoreRequest, emptyOutput[kms.CustomKeyStoreRequest, kms.Empty]),
		bind(kms.OpConnectCustomKeyStore, toStoreRequest, emptyOutput[kms.CustomKeyStoreRequest, kms.Empty]),
		bind(kms.OpDisconnectCustomKeyStore, toStoreRequest, emptyOutput[kms.CustomKeyStoreRequest, kms.Empty]),
		bind(kms.OpDescribeCustomKeyStores,
			func(in *storesInput) (*kms.DescribeCustomKeyStoresRequest, error) {
				return &kms.DescribeCustomKeyStoresRequest{CustomKeyStoreID: in.CustomKeyStoreID, CustomKeyStoreName: in.CustomKeyStoreName,
					Limit: intOrZero(in.Limit), Marker: in.Marker}, nil
			},
			func(_ *kms.DescribeCustomKeyStoresRequest, a *kms.DescribeCustomKeyStoresAnswer) *storesOutput {
				return &storesOutput{CustomKeyStores: paging.Each(a.CustomKeyStores, toStoreEntry),
					NextMarker: a.NextMarker, Truncated: a.NextMarker != ""}
			}),
	}
}

func toStoreRequest(in *storeInput) (*kms.CustomKeyStoreRequest, error) {
	return &kms.CustomKeyStoreRequest{CustomKeyStoreID: in.CustomKeyStoreID}, nil
}

func (c *xksCredential) toRequest() *kms.XksProxyAuthenticationCredential {
	if c == nil {
		return nil
	}
	return &kms.XksProxyAuthenticationCredential{AccessKeyID: *c.AccessKeyID, RawSecretAccessKey: *c.RawSecretAccessKey}
}

func toStoreEntry(s kms.CustomKeyStoreEntry) storeEntry {
	e := storeEntry{CustomKeyStoreID: s.CustomKeyStoreID, CustomKeyStoreName: s.CustomKeyStoreName, CloudHsmClusterID: s.CloudHsmClusterID,
		TrustAnchorCertificate: s.TrustAnchorCertificate, ConnectionState: s.ConnectionState, ConnectionErrorCode: s.ConnectionErrorCode,
		CreationDate: toUnixMillis(s.CreationDate), CustomKeyStoreType: s.CustomKeyStoreType}
	if c := s.XksProxyConfiguration; c != nil {
		e.XksProxyConfiguration = &xksConfiguration{Connectivity: c.Connectivity, AccessKeyID: c.AccessKeyID, URIEndpoint: c.UriEndpoint, URIPath: c.UriPath,
			VpcEndpointServiceName: c.VpcEndpointServiceName, VpcEndpointServiceOwner: c.VpcEndpointServiceOwner}
	}
	return e
}
