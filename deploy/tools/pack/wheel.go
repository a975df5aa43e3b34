package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"io"
	"time"
)

// writeWheel writes the files of dir as a Python wheel, and adds the list of their hashes to its directory info.
func writeWheel(out io.Writer, dir, info string, date time.Time) error {
	w := zip.NewWriter(out)
	var record bytes.Buffer
	err := walk(dir, "", date, func(h *tar.Header, content []byte) error {
		if h.Typeflag == tar.TypeDir {
			return nil
		}
		sum := sha256.Sum256(content)
		fmt.Fprintf(&record, "%s,sha256=%s,%d\n", h.Name, base64.RawURLEncoding.EncodeToString(sum[:]), len(content))
		return addToZip(w, h, content)
	})
	if err != nil {
		return err
	}

	h := &tar.Header{Name: info + "/RECORD", Mode: 0o644, ModTime: date}
	fmt.Fprintf(&record, "%s,,\n", h.Name)
	if err := addToZip(w, h, record.Bytes()); err != nil {
		return err
	}
	return w.Close()
}
