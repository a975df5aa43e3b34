package rest

import (
	"testing"

	"github.com/lockstep-kms/lockstep/api/door/costtest"
	"github.com/lockstep-kms/lockstep/api/wire"
)

func TestEveryRouteHasABoundedCost(t *testing.T) {
	w := costtest.New(t)
	d, router := New(Config{Service: w, Door: w.Door}), w.Door.Router()
	d.Mount(router)
	w.Handler = w.Door.Handler(router)
	var routes []costtest.Route
	for _, rt := range wire.Routes() {
		r := costtest.Route{Name: rt.Method + " " + rt.Path, Fields: costtest.FieldsOf(rt.Request),
			Request: costtest.JSON(rt.Method, rt.Path), Sign: costtest.Basic}
		if rt.Name == wire.OpenAPI {
			r.Unmetered, r.Document = true, len(d.openapi())
		} else if rt.Operation == nil {
			continue // Package server walks the system routes, which need a whole node.
		}
		routes = append(routes, r)
	}
	w.Walk(t, routes, 135)
}
