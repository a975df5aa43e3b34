package store

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// maxVersionPageBytes bounds a page of versions, which has up to 1,000 entries.
const maxVersionPageBytes = 16 << 20

// generations lets the SDK work with the versions of Google Cloud Storage, which calls them generations. The SDK would
// drop their numbers and the markers of the next page. The service is recognized by its listing, because its endpoint
// may have any name.
type generations struct{ seen atomic.Bool }

// Google's names for the elements of a listing, and for S3's query parameters.
var (
	fromGenerations = strings.NewReplacer(
		"<Generation>", "<VersionId>", "</Generation>", "</VersionId>",
		"<NextMarker>", "<NextKeyMarker>", "</NextMarker>", "</NextKeyMarker>",
		"<NextGenerationMarker>", "<NextVersionIdMarker>", "</NextGenerationMarker>", "</NextVersionIdMarker>")
	toGenerations = map[string]string{
		"versionId": "generation", "key-marker": "marker", "version-id-marker": "generation-marker"}
)

// install adds the translations to an operation. Requests are translated before they are signed.
func (g *generations) install(stack *middleware.Stack) error {
	switch stack.ID() {
	case "ListObjectVersions":
		err := stack.Deserialize.Add(middleware.DeserializeMiddlewareFunc("generations", g.read), middleware.After)
		if err != nil {
			return err
		}
		fallthrough
	case "DeleteObject":
		return stack.Build.Add(middleware.BuildMiddlewareFunc("generations", g.ask), middleware.After)
	}
	return nil
}

func (g *generations) ask(ctx context.Context, in middleware.BuildInput, next middleware.BuildHandler) (
	middleware.BuildOutput, middleware.Metadata, error) {
	if q, ok := in.Request.(*smithyhttp.Request); ok && g.seen.Load() {
		query := q.URL.Query()
		for s3Name, name := range toGenerations {
			if query.Has(s3Name) {
				query.Set(name, query.Get(s3Name))
				query.Del(s3Name)
			}
		}
		q.URL.RawQuery = query.Encode()
	}
	return next.HandleBuild(ctx, in)
}

func (g *generations) read(ctx context.Context, in middleware.DeserializeInput, next middleware.DeserializeHandler) (
	middleware.DeserializeOutput, middleware.Metadata, error) {
	out, metadata, err := next.HandleDeserialize(ctx, in)
	r, ok := out.RawResponse.(*smithyhttp.Response)
	if err != nil || !ok {
		return out, metadata, err
	}
	defer r.Body.Close()

	page, err := io.ReadAll(http.MaxBytesReader(nil, r.Body, maxVersionPageBytes))
	has := func(element string) bool { return bytes.Contains(page, []byte("<"+element+">")) } // Text has no "<".
	isS3 := has("VersionId") || has("NextKeyMarker")
	if !isS3 && (has("Generation") || has("NextMarker")) { // A page of folders has only the marker.
		g.seen.Store(true)
		page = []byte(fromGenerations.Replace(string(page)))
	}
	r.Body = io.NopCloser(bytes.NewReader(page))
	return out, metadata, err
}
