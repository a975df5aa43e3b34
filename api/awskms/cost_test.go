package awskms

import (
	"net/http"
	"testing"

	"github.com/lockstep-kms/lockstep/api/aws"
	"github.com/lockstep-kms/lockstep/api/door/costtest"
)

func TestEveryRouteHasABoundedCost(t *testing.T) {
	w := costtest.New(t)
	w.Handler = w.Door.Handler(New(aws.New(aws.Config{Service: w, Door: w.Door})))
	var routes []costtest.Route
	for _, a := range actions() {
		routes = append(routes, costtest.Route{Name: a.operation.Name, Fields: costtest.FieldsOf(a.input),
			Sign: costtest.SigV4(a.api.scope.Services[0]),
			Request: func(input map[string]any) (*http.Request, string) {
				q, body := costtest.JSON("POST", "/")(input)
				q.Header.Set(targetHeader, a.api.prefix+a.operation.Name)
				return q, body
			}})
	}
	w.Walk(t, routes, 45)
}
