// Command pack writes the files of a release that nFPM does not. deploy/release.sh runs it. Its output depends only on
// the content of its input, on SOURCE_DATE_EPOCH and on the version of Go, which the system's tar and gzip would not
// promise.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"time"
)

const usage = `usage: pack tar|zip DIR                  an archive of DIR
       pack wheel DIR DIST-INFO          a Python wheel of the files in DIR
       pack image DIR ARCH NAME COMMIT   a container image with DIR as its root
       pack components BINARY VERSION    the modules in BINARY, as CycloneDX
       pack gzip FILE...                 replaces each FILE with FILE.gz`

const repository = "https://github.com/lockstep-kms/lockstep"

func main() {
	if err := run(os.Stdout, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "pack:", err)
		os.Exit(1)
	}
}

func run(out io.Writer, args []string) error {
	seconds, err := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64)
	if err != nil {
		return fmt.Errorf("SOURCE_DATE_EPOCH: %w", err)
	}
	date := time.Unix(seconds, 0).UTC()
	switch {
	case len(args) == 2 && args[0] == "tar":
		return writeTarGz(out, args[1], date)
	case len(args) == 2 && args[0] == "zip":
		return writeZip(out, args[1], date)
	case len(args) == 3 && args[0] == "wheel":
		return writeWheel(out, args[1], args[2], date)
	case len(args) == 5 && args[0] == "image":
		return writeImage(out, args[1], args[2], args[3], args[4], date)
	case len(args) == 3 && args[0] == "components":
		return writeComponents(out, args[1], args[2], date)
	case len(args) > 1 && args[0] == "gzip":
		return gzipFiles(args[1:])
	}
	return errors.New(usage)
}
