package xks

import (
	"reflect"
	"testing"

	"github.com/lockstep-kms/lockstep/api/aws"
	"github.com/lockstep-kms/lockstep/api/door/costtest"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestEveryRouteHasABoundedCost(t *testing.T) {
	w := costtest.New(t)
	router := w.Door.Router()
	New(Config{Edge: aws.New(aws.Config{Service: w, Door: w.Door}), Regions: []string{servicetest.FirstRegion}}).
		Mount(router)
	w.Handler = w.Door.Handler(router)

	// The endpoints ignore unknown members, so one message with the members of all serves for each.
	fields := append(costtest.FieldsOf(reflect.TypeFor[encryptRequest]()),
		costtest.FieldsOf(reflect.TypeFor[decryptRequest]())...)
	usual := map[string]any{"encryptionAlgorithm": "AES_GCM", "ciphertextDataIntegrityValueAlgorithm": "SHA_256",
		"initializationVector": make([]byte, 12), "authenticationTag": make([]byte, 16),
		"ciphertextMetadata": make([]byte, 4)}
	for i := range fields {
		f := &fields[i]
		f.Required, f.Usual = true, usual[f.Name]
		for j := range f.Members {
			f.Members[j].Required = true
		}
	}
	fields = append(fields, costtest.Field{Name: "{key}", Required: true})
	route := func(path string) costtest.Route {
		return costtest.Route{Name: path, Fields: fields, Sign: costtest.SigV4("kms-xks-proxy"),
			Request: costtest.JSON("POST", prefix+servicetest.FirstRegion+"/kms/xks/v1/"+path)}
	}
	routes := []costtest.Route{route("health")}
	for name := range keyEndpoints {
		routes = append(routes, route("keys/{key}/"+name))
	}
	w.Walk(t, routes, 2)
}
