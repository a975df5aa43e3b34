package awskms

import (
	"net/http"
	"testing"

	"github.com/lockstep-kms/lockstep/api/aws"
	"github.com/lockstep-kms/lockstep/api/door/costtest"
)

func TestEveryRouteHasABoundedCost(t *testing.T) {
	w := costtest.New(t)
	d, router := New(aws.New(aws.Config{Service: w, Door: w.Door})), http.NewServeMux()
	router.Handle("/", d)
	router.HandleFunc(CBORPath, d.ServeCBOR)
	w.Handler = w.Door.Handler(router)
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
	routes = append(routes, costtest.Route{Name: "GetResources in CBOR",
		Fields: costtest.FieldsOf(taggingActions()[0].input), Sign: costtest.SigV4("tagging"),
		Request: func(input map[string]any) (*http.Request, string) {
			q, _ := costtest.NewRequest("POST", CBORPath, nil)
			q.Header.Set(protocolHeader, cborProtocol)
			return q, string(inCBOR(input))
		}})
	w.Walk(t, routes, 45)
}
