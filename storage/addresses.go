package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

const (
	addressesFile    = "addresses.json"
	maxAddressesSize = 1 << 20
)

// SeenAddresses returns what SaveSeenAddresses has stored, or an empty map.
func (d *Dir) SeenAddresses() (map[string]string, error) {
	f, err := os.Open(filepath.Join(d.path, addressesFile))
	if errors.Is(err, fs.ErrNotExist) {
		return map[string]string{}, nil
	}
	if err != nil {
		return map[string]string{}, err
	}
	defer f.Close()

	var all map[string]string
	if err := json.NewDecoder(io.LimitReader(f, maxAddressesSize)).Decode(&all); err != nil || all == nil {
		return map[string]string{}, fmt.Errorf("%s is damaged", f.Name())
	}
	return all, nil
}

// SaveSeenAddresses stores the peer address at which each other member was last seen unsealed, by name.
func (d *Dir) SaveSeenAddresses(all map[string]string) error {
	return saveFile(filepath.Join(d.path, addressesFile), all)
}
