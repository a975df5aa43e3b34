package console

import (
	"bytes"
	"embed"
	"html/template"
	"io/fs"
	"mime"
	"net/http"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-kms/lockstep/api/door"
	"github.com/lockstep-kms/lockstep/api/status"
	"github.com/lockstep-kms/lockstep/kms"
)

//go:embed pages static
var files embed.FS

// templates returns the template of each page, combined with the layout. The templates are parsed on first use instead
// of at startup, because the same binary also runs CLI commands, which do not need them.
var templates = sync.OnceValue(func() map[string]*template.Template {
	shared := template.Must(template.New("layout.html").Funcs(templateFuncs).ParseFS(files, "pages/shared/*.html"))
	names, _ := fs.Glob(files, "pages/*.html") // The pattern is valid.
	all := map[string]*template.Template{}
	for _, name := range names {
		all[strings.TrimSuffix(path.Base(name), ".html")] = template.Must(template.Must(shared.Clone()).ParseFS(files, name))
	}
	return all
})

func (v *visit) render() {
	if f := v.download; f != nil {
		v.w.Header().Set("Content-Type", "application/octet-stream")
		v.w.Header().Set("Content-Disposition",
			mime.FormatMediaType("attachment", map[string]string{"filename": f.name}))
		v.door.Door.Send(v.w, v.q, f.content)
		return
	}
	// Show the note only on a page that a person navigates to, not on a page that a script fetches in the meantime.
	if !v.isRefresh() && unpack(flashCookie.get(v), &v.Note) {
		flashCookie.set(v, "")
		v.Same = append(v.Note.Same, v.Same...)
	}
	code := http.StatusOK
	if v.Problem != nil {
		code = door.Status(v.Problem.Code)
		v.door.Door.Failed(v.w, v.q, v.Problem)
	}
	var page bytes.Buffer
	defer func() { clear(page.Bytes()) }()
	if err := templates()[v.template].Execute(&page, v); err != nil {
		v.door.Door.Error(v.w, v.q, err)
		return
	}
	v.w.Header().Set("Content-Type", "text/html; charset=utf-8")
	v.w.WriteHeader(code)
	v.door.Door.Send(v.w, v.q, page.Bytes())
}

// Remedy returns advice for an error whose message does not say what to do.
func (v *visit) Remedy(e *kms.Error) string {
	switch class := e.Code.Class(); {
	case e.Code == kms.CodeApprovalRequired:
		return "Nothing was changed. Once the request is approved, repeat the change on this page as the same identity."
	case class == kms.ClassDenied && v.Who != nil:
		return "Ask an administrator of your account for this permission, or sign in with a role that has it."
	case class == kms.ClassNotFound && v.Who != nil:
		return "Check the name, the region, and the account that you are signed in to."
	case e.Code == kms.CodeInvalidCiphertext:
		return "Check that the ciphertext is complete and that the encryption context matches the one used " +
			"to encrypt it."
	case class == kms.ClassUnknown:
		return "Check whether the change was made before you try again."
	case class == kms.ClassInternal:
		return "Ask the operator to look up this request ID in the node's log: " + v.RequestID()
	case class == kms.ClassUnavailable && status.ReasonAdvice(v.Health.Reason) != "":
		return "Try another node. For the operator: " + status.ReasonAdvice(v.Health.Reason) + "."
	case class == kms.ClassUnavailable:
		return "Try again in a moment, or use another node."
	}
	return ""
}

var staticTypes = map[string]string{".css": "text/css; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".svg": "image/svg+xml"}

// serveStatic serves an embedded file. Browsers must revalidate the file on every use, because during an upgrade the
// same URL is served by nodes of two releases, whose files may differ.
func serveStatic(w http.ResponseWriter, q *http.Request) {
	content, err := files.ReadFile("static/" + q.PathValue("file"))
	if err != nil {
		http.NotFound(w, q)
		return
	}
	w.Header().Set("Content-Type", staticTypes[path.Ext(q.PathValue("file"))])
	w.Header().Set("Cache-Control", "no-cache")
	w.Header().Set("ETag", `"`+digest(string(content))+`"`)
	http.ServeContent(w, q, "", time.Time{}, bytes.NewReader(content))
}
