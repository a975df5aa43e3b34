package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"time"
)

// walk visits everything below dir in the order of the names, which get the prefix. A header has no owner, and of a
// file's mode only whether it is executable.
func walk(dir, prefix string, date time.Time, visit func(h *tar.Header, content []byte) error) error {
	tree := os.DirFS(dir)
	return fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		h := &tar.Header{Name: path.Join(prefix, name), Mode: 0o755, ModTime: date}
		var content []byte
		switch {
		case entry.IsDir():
			h.Typeflag, h.Name = tar.TypeDir, h.Name+"/"
		case entry.Type() == fs.ModeSymlink:
			h.Typeflag = tar.TypeSymlink
			h.Linkname, err = fs.ReadLink(tree, name)
		default:
			content, err = fs.ReadFile(tree, name)
			h.Typeflag, h.Size = tar.TypeReg, int64(len(content))
			if info.Mode()&0o100 == 0 {
				h.Mode = 0o644
			}
		}
		if err != nil {
			return err
		}
		return visit(h, content)
	})
}

func addToTar(w *tar.Writer, h *tar.Header, content []byte) error {
	if err := w.WriteHeader(h); err != nil {
		return err
	}
	_, err := w.Write(content)
	return err
}

// writeTarGz writes an archive that unpacks into one directory with the name of dir.
func writeTarGz(out io.Writer, dir string, date time.Time) error {
	compressed := gzip.NewWriter(out)
	w := tar.NewWriter(compressed)
	err := walk(dir, filepath.Base(dir), date, func(h *tar.Header, content []byte) error {
		return addToTar(w, h, content)
	})
	return errors.Join(err, w.Close(), compressed.Close())
}

// writeZip is like writeTarGz, for directories without links.
func writeZip(out io.Writer, dir string, date time.Time) error {
	w := zip.NewWriter(out)
	err := walk(dir, filepath.Base(dir), date, func(h *tar.Header, content []byte) error {
		return addToZip(w, h, content)
	})
	return errors.Join(err, w.Close())
}

func addToZip(w *zip.Writer, h *tar.Header, content []byte) error {
	header := &zip.FileHeader{Name: h.Name, Method: zip.Deflate, Modified: h.ModTime}
	header.SetMode(h.FileInfo().Mode())
	file, err := w.CreateHeader(header)
	if err != nil {
		return err
	}
	_, err = file.Write(content)
	return err
}

// gzipFiles compresses as Debian's policy asks for man pages and changelogs: at the highest level, without a date.
func gzipFiles(names []string) error {
	for _, name := range names {
		content, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		var compressed bytes.Buffer
		w, _ := gzip.NewWriterLevel(&compressed, gzip.BestCompression) // The level is valid.
		_, err = w.Write(content)
		if err := errors.Join(err, w.Close(), os.WriteFile(name+".gz", compressed.Bytes(), 0o644)); err != nil {
			return err
		}
		if err := os.Remove(name); err != nil {
			return err
		}
	}
	return nil
}
