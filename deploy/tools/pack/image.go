package main

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// nodeUser is the user and group that a container runs as.
const nodeUser = 65532

// writable lists the directories of the image that belong to nodeUser.
var writable = []string{"tmp/", "var/backups/lockstep/", "var/lib/lockstep/", "var/log/lockstep/"}

// writeImage writes the image that the Dockerfile describes, as an archive for 'docker load'. Docker's own builder
// would need an engine, and would write the time of the build into the image.
func writeImage(out io.Writer, root, arch, imageName, commit string, date time.Time) error {
	tag, err := name.NewTag(imageName)
	if err != nil {
		return err
	}
	layer, err := rootLayer(root, date)
	if err != nil {
		return err
	}
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{
		OS: "linux", Architecture: arch, Created: v1.Time{Time: date}, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{
			User:         fmt.Sprintf("%d:%d", nodeUser, nodeUser),
			Volumes:      map[string]struct{}{"/var/lib/lockstep": {}, "/var/log/lockstep": {}},
			ExposedPorts: map[string]struct{}{"8200/tcp": {}, "8300/tcp": {}, "8400/tcp": {}, "5696/tcp": {}},
			Healthcheck: &v1.HealthConfig{Test: []string{"CMD", "/lockstep", "health"},
				Interval: 5 * time.Second, Timeout: 3 * time.Second, StartPeriod: 10 * time.Second},
			Entrypoint: []string{"/lockstep"},
			Cmd:        []string{"server", "--config", "/etc/lockstep/config.yaml"},
			Labels: map[string]string{
				"org.opencontainers.image.source":   repository,
				"org.opencontainers.image.version":  tag.TagStr(),
				"org.opencontainers.image.revision": commit,
				"org.opencontainers.image.licenses": "Apache-2.0",
			},
		},
	})
	if err != nil {
		return err
	}
	image, err = mutate.Append(image, mutate.Addendum{Layer: layer, History: v1.History{Created: v1.Time{Time: date}}})
	if err != nil {
		return err
	}
	return tarball.Write(tag, image, out)
}

func rootLayer(root string, date time.Time) (v1.Layer, error) {
	var files bytes.Buffer
	w := tar.NewWriter(&files)
	err := walk(root, "", date, func(h *tar.Header, content []byte) error {
		if slices.Contains(writable, h.Name) {
			h.Uid, h.Gid = nodeUser, nodeUser
		}
		return addToTar(w, h, content)
	})
	if err := errors.Join(err, w.Close()); err != nil {
		return nil, err
	}
	return tarball.LayerFromOpener(func() (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(files.Bytes())), nil
	})
}
