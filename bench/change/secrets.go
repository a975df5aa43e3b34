package main

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net/http"

	"github.com/lockstep-kms/lockstep/bench/lab"
)

const (
	openBao    = "OpenBao"
	smallValue = `{"password":"correct horse battery staple"}`
	largeBytes = 512 << 10

	baoVersions   = 10 // that OpenBao keeps by default
	addedVersions = 24 // to one secret; Lockstep's responses have a warning from 225 versions on
)

// vault is the Vault API of a cluster's leader.
type vault struct {
	lab.API
	name string
	pids []int // the leader first
}

// secretWrites returns a target for each vault, which writes value to the secrets in a folder.
func (s *servers) secretWrites(folder, value string) (targets []*target) {
	for _, v := range s.vaults {
		url := v.URL + "/v1/kv/data/" + folder + "/" + blank
		targets = append(targets, &target{name: v.name + ", KV write", url: url, body: `{"data":` + value + `}`,
			header: "X-Vault-Token: " + v.Token, status: http.StatusOK, pids: v.pids})
	}
	return targets
}

// measureVersions measures the case versions or capped.
func (s *servers) measureVersions(name string) error {
	secrets := 1
	if name == "versions" {
		secrets += (s.rounds + 1) * s.changes / addedVersions
	}

	targets := s.secretWrites(name, smallValue)
	for i, t := range targets {
		v := s.vaults[i]
		t.names = uint64(secrets)
		versions := s.versions
		if v.name == openBao {
			versions = baoVersions
		} else if name == "capped" {
			limit := fmt.Sprintf(`{"max_versions":%d}`, versions)
			if err := v.Call(s.ctx, "/v1/kv/metadata/capped/"+t.number(0), limit, nil); err != nil {
				return err
			}
		}
		if _, err := t.load(min(secrets, 32), secrets*versions); err != nil {
			return fmt.Errorf("preparing %s: %w", v.name, err)
		}
	}

	if err := compare(s.options, name, targets, 1); err != nil {
		return err
	}

	for i, v := range s.vaults {
		var got struct {
			Data struct {
				Versions map[string]struct{ Destroyed bool }
			}
		}
		if err := v.Call(s.ctx, "/v1/kv/metadata/"+name+"/"+targets[i].number(0), "", &got); err != nil {
			return err
		}
		kept := 0
		for _, version := range got.Data.Versions {
			if !version.Destroyed {
				kept++
			}
		}
		fmt.Printf("  %s ends with %d versions of a secret\n", v.name, kept)
	}
	return nil
}

// measureLarge measures the case large.
func (s *servers) measureLarge() error {
	random := make([]byte, largeBytes)
	rand.Read(random)
	text := base64.StdEncoding.EncodeToString(random)[:largeBytes-len(`{"v":""}`)]
	targets := s.secretWrites("large", `{"v":"`+text+`"}`)
	o := s.options
	o.changes = max(1, o.changes/20) // An account holds only about 500 such secrets.

	before, err := s.written()
	if err != nil {
		return err
	}
	if err := compare(o, "large", targets, 1); err != nil {
		return err
	}
	after, err := s.written()
	if err != nil {
		return err
	}

	fmt.Println("\nbytes written per byte of secret  files and sockets   disk")
	for i, v := range s.vaults {
		stored := float64(targets[i].sent) * largeBytes
		for node, pid := range v.pids {
			role := "follower"
			if node == 0 {
				role = "leader"
			}
			fmt.Printf("  %-31s %17.1f %6.1f\n", v.name+", "+role, float64(after[pid].Calls-before[pid].Calls)/stored,
				float64(after[pid].Disk-before[pid].Disk)/stored)
		}
	}
	return nil
}

// written lets the nodes finish their work, and returns their counters by process ID.
func (s *servers) written() (map[int]lab.Written, error) {
	if err := lab.Pause(s.ctx, s.settle); err != nil {
		return nil, err
	}

	all := map[int]lab.Written{}
	for _, v := range s.vaults {
		for _, pid := range v.pids {
			w, err := lab.WrittenBy(pid)
			if err != nil {
				return nil, fmt.Errorf("reading a node's I/O counters, which needs root: %w", err)
			}
			all[pid] = w
		}
	}
	return all, nil
}
