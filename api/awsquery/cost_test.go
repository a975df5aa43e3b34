package awsquery

import (
	"net/http"
	"reflect"
	"strconv"
	"testing"

	"github.com/lockstep-kms/lockstep/api/aws"
	"github.com/lockstep-kms/lockstep/api/door/costtest"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestEveryRouteHasABoundedCost(t *testing.T) {
	w := costtest.New(t)
	w.Handler = w.Door.Handler(New(aws.New(aws.Config{Service: w, Door: w.Door}), []string{servicetest.FirstRegion}))
	var routes []costtest.Route
	for _, o := range operations() {
		shape, _ := o.decode(form{})
		routes = append(routes, costtest.Route{Name: o.op.Name, Fields: costtest.FieldsOf(reflect.TypeOf(shape).Elem()),
			Sign: costtest.SigV4(o.api.name),
			Request: func(input map[string]any) (*http.Request, string) {
				q, _ := costtest.NewRequest("POST", "/", nil)
				parameters := map[string]any{}
				for name, value := range input {
					flatten(parameters, name, value)
				}
				return q, "Action=" + o.op.Name + "&Version=" + o.api.version + "&" + costtest.Form(parameters)
			}})
	}
	w.Walk(t, routes, 75)
}

// flatten adds a value to the parameters of a form, with lists and objects as the query protocol writes them.
func flatten(parameters map[string]any, name string, value any) {
	switch v := value.(type) {
	case []any:
		for i, item := range v[:min(len(v), 2*maxFormParams)] {
			flatten(parameters, name+".member."+strconv.Itoa(i+1), item)
		}
	case map[string]any:
		for member, item := range v {
			flatten(parameters, name+"."+member, item)
		}
	default:
		parameters[name] = value
	}
}
