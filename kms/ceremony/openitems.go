package ceremony

type (
	// OpenItem is a change that was made on the nodes that a failover or recovery left behind, and that the cluster
	// lacks. It stays open until it is accepted, dismissed, or repeated manually.
	OpenItem struct {
		ID      string `json:"id"`                // 16 hexadecimal digits
		Account string `json:"account,omitempty"` // the account that owns the resource
		What    string `json:"what"`              // the kind of resource, such as "key" or "access key"
		Name    string `json:"name"`              // the resource's ID, name or ARN
		How     string `json:"how"`               // the difference, and why it was not applied
		// whether AcceptOpenItems can apply the change; otherwise repeat it manually, or dismiss it
		Acceptable bool `json:"acceptable"`
	}

	// ListOpenItemsRequest lists the changes that a rejoin did not apply.
	ListOpenItemsRequest struct {
		// The value of `next_marker` in the previous response.
		Marker string `json:"-" query:"marker" is:"noted,OpenItemID"`
	}

	// ListOpenItemsAnswer has up to 1,000 open items, in the order of their IDs.
	ListOpenItemsAnswer struct {
		Items      []OpenItem `json:"items"`                 // the open items
		NextMarker string     `json:"next_marker,omitempty"` // set if there may be more items
	}

	// OpenItemsRequest accepts or dismisses open items. Each item is handled separately.
	OpenItemsRequest struct {
		IDs []string `json:"ids" is:"required,noted,OpenItemIDs"` // the IDs of up to 1,000 items
	}

	// OpenItemsAnswer says which items were accepted or dismissed.
	OpenItemsAnswer struct {
		Closed []OpenItem `json:"closed"` // the items that were accepted or dismissed
		Failed []OpenItem `json:"failed"` // the other items, with the reason in `how`
	}
)
