package kms

import "time"

// CustomKeyStoreType is the kind of system that holds the keys of a key store outside the cluster.
type CustomKeyStoreType string

// CustomKeyStoreTypes lists every key store type that AWS KMS defines. The first type is the default.
var CustomKeyStoreTypes = []CustomKeyStoreType{"AWS_CLOUDHSM", "EXTERNAL_KEY_STORE"}

// XksProxyConnectivity says how an external key store proxy is reached.
type XksProxyConnectivity string

// XksProxyConnectivities lists every connectivity option that AWS KMS defines.
var XksProxyConnectivities = []XksProxyConnectivity{"PUBLIC_ENDPOINT", "VPC_ENDPOINT_SERVICE"}

// ConnectionState says whether a key store is connected.
type ConnectionState string

// ConnectionStates lists every connection state that AWS KMS defines.
var ConnectionStates = []ConnectionState{"CONNECTED", "CONNECTING", "FAILED", "DISCONNECTED", "DISCONNECTING"}

// Requests and responses for key stores outside the cluster, as AWS KMS defines them. Only external key stores
// with the connectivity PUBLIC_ENDPOINT are served. Source: the AWS KMS API reference for
// CreateCustomKeyStore and the related operations.
type (
	// XksProxyAuthenticationCredential is the credential that signs requests to an external key store proxy.
	XksProxyAuthenticationCredential struct {
		AccessKeyID        SensitiveString `json:"access_key_id" is:"required,StoreText"`
		RawSecretAccessKey SensitiveString `json:"raw_secret_access_key" is:"required,StoreText"`
	}

	// CreateCustomKeyStoreRequest requests a key store that is backed by an external key store (XKS) proxy. Its
	// type must be EXTERNAL_KEY_STORE, because the default, AWS_CLOUDHSM, is refused.
	CreateCustomKeyStoreRequest struct {
		CustomKeyStoreName               string                            `json:"custom_key_store_name" is:"required,noted,StoreText"`
		XksProxyAuthenticationCredential *XksProxyAuthenticationCredential `json:"xks_proxy_authentication_credential,omitempty"`
		CustomKeyStoreType               CustomKeyStoreType                `json:"custom_key_store_type,omitempty" is:"noted,StoreText"`
		CloudHsmClusterID                string                            `json:"cloud_hsm_cluster_id,omitempty" is:"noted,StoreText"`
		XksProxyUriEndpoint              string                            `json:"xks_proxy_uri_endpoint,omitempty" is:"noted,StoreText"`
		XksProxyUriPath                  string                            `json:"xks_proxy_uri_path,omitempty" is:"noted,StoreText"`
		XksProxyVpcEndpointServiceName   string                            `json:"xks_proxy_vpc_endpoint_service_name,omitempty" is:"noted,StoreText"`
		XksProxyVpcEndpointServiceOwner  string                            `json:"xks_proxy_vpc_endpoint_service_owner,omitempty" is:"noted,StoreText"`
		XksProxyConnectivity             XksProxyConnectivity              `json:"xks_proxy_connectivity,omitempty" is:"noted,StoreText"`
		// TrustAnchorCertificate is the trust anchor certificate of the CloudHSM cluster, in PEM format.
		TrustAnchorCertificate string          `json:"trust_anchor_certificate,omitempty"`
		KeyStorePassword       SensitiveString `json:"key_store_password,omitempty"`
	}

	// CreateCustomKeyStoreAnswer names the new key store.
	CreateCustomKeyStoreAnswer struct {
		CustomKeyStoreID string `json:"custom_key_store_id"`
	}

	// UpdateCustomKeyStoreRequest changes the given settings of a key store.
	UpdateCustomKeyStoreRequest struct {
		CustomKeyStoreID                 string                            `json:"-" path:"store" is:"required,noted,StoreText"`
		NewCustomKeyStoreName            string                            `json:"new_custom_key_store_name,omitempty" is:"noted,StoreText"`
		XksProxyAuthenticationCredential *XksProxyAuthenticationCredential `json:"xks_proxy_authentication_credential,omitempty"`
		CloudHsmClusterID                string                            `json:"cloud_hsm_cluster_id,omitempty" is:"noted,StoreText"`
		XksProxyUriEndpoint              string                            `json:"xks_proxy_uri_endpoint,omitempty" is:"noted,StoreText"`
		XksProxyUriPath                  string                            `json:"xks_proxy_uri_path,omitempty" is:"noted,StoreText"`
		XksProxyVpcEndpointServiceName   string                            `json:"xks_proxy_vpc_endpoint_service_name,omitempty" is:"noted,StoreText"`
		XksProxyVpcEndpointServiceOwner  string                            `json:"xks_proxy_vpc_endpoint_service_owner,omitempty" is:"noted,StoreText"`
		XksProxyConnectivity             XksProxyConnectivity              `json:"xks_proxy_connectivity,omitempty" is:"noted,StoreText"`
		KeyStorePassword                 SensitiveString                   `json:"key_store_password,omitempty"`
	}

	// CustomKeyStoreRequest names one key store.
	CustomKeyStoreRequest struct {
		CustomKeyStoreID string `json:"-" path:"store" is:"required,noted,StoreText"`
	}

	// DescribeCustomKeyStoresRequest pages through the key stores of the account and region, or selects one key store
	// by its id or name.
	DescribeCustomKeyStoresRequest struct {
		CustomKeyStoreID   string `json:"-" query:"custom_key_store_id" is:"noted,StoreText"`
		CustomKeyStoreName string `json:"-" query:"custom_key_store_name" is:"noted,StoreText"`
		Limit              int    `json:"-" query:"limit" is:"noted,Page1000"`
		Marker             string `json:"-" query:"marker" is:"noted"`
	}

	// XksProxyConfiguration says how an external key store proxy is reached.
	XksProxyConfiguration struct {
		Connectivity            XksProxyConnectivity `json:"connectivity"`
		AccessKeyID             SensitiveString      `json:"access_key_id"`
		UriEndpoint             string               `json:"uri_endpoint"`
		UriPath                 string               `json:"uri_path"`
		VpcEndpointServiceName  string               `json:"vpc_endpoint_service_name,omitempty"`
		VpcEndpointServiceOwner string               `json:"vpc_endpoint_service_owner,omitempty"`
	}

	// CustomKeyStoreEntry is one key store of a listing.
	CustomKeyStoreEntry struct {
		CustomKeyStoreID       string                 `json:"custom_key_store_id"`
		CustomKeyStoreName     string                 `json:"custom_key_store_name"`
		CustomKeyStoreType     CustomKeyStoreType     `json:"custom_key_store_type"`
		ConnectionState        ConnectionState        `json:"connection_state"`
		ConnectionErrorCode    string                 `json:"connection_error_code,omitempty"`
		CreationDate           time.Time              `json:"creation_date"`
		CloudHsmClusterID      string                 `json:"cloud_hsm_cluster_id,omitempty"`
		TrustAnchorCertificate string                 `json:"trust_anchor_certificate,omitempty"`
		XksProxyConfiguration  *XksProxyConfiguration `json:"xks_proxy_configuration,omitempty"`
		// ConnectionErrorMessage says why the connection failed, and what to do.
		ConnectionErrorMessage string `json:"connection_error_message,omitempty"`
	}

	// DescribeCustomKeyStoresAnswer is one page of key stores.
	DescribeCustomKeyStoresAnswer struct {
		CustomKeyStores []CustomKeyStoreEntry `json:"custom_key_stores"`
		NextMarker      string                `json:"next_marker,omitempty"`
	}
)
