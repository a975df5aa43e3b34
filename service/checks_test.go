package service_test

import (
	"cmp"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/servicetest"
)

const aKey = "00000000-0000-4000-8000-000000000001"

// specialValues lists, by field name, the values that have a special meaning for that field.
var specialValues = map[string][]string{
	"KeyID": {"alias/a", "arn:aws:kms:" + servicetest.FirstRegion + ":" + servicetest.AliceID +
		":alias/a", "arn:aws-cn:kms:" + servicetest.FirstRegion + ":" + servicetest.AliceID + ":key/" + aKey,
		"arn:aws:kms:mars-1:" + servicetest.AliceID + ":key/" + aKey},
	"TargetKeyID":         {"alias/b"},
	"AliasName":           {"alias/aws/x", "alias/"},
	"KeySpec":             {"SM2", "RSA_2048"},
	"KeyUsage":            {"SIGN_VERIFY"},
	"KeyPairSpec":         {"SM2"},
	"Origin":              {"EXTERNAL", "AWS_CLOUDHSM"},
	"CustomKeyStoreID":    {"cks-1"},
	"XksKeyID":            {"key-1"},
	"EncryptionAlgorithm": {"RSAES_OAEP_SHA_256"},
	"WrappingAlgorithm":   {"RSAES_PKCS1_V1_5"},
	"WrappingKeySpec":     {"SM2"},
	"ExpirationModel":     {"KEY_MATERIAL_DOES_NOT_EXPIRE"},
	"ImportType":          {"NEW_KEY_MATERIAL"},
	"Policy":              {"{}"},
	"PolicyDocument":      {"{}"},
	"PolicyARN":           {"arn:aws:iam::" + servicetest.BobID + ":policy/p"},
	"PermissionsBoundary": {"arn:aws:iam::" + servicetest.BobID + ":policy/p"},
	"RoleARN":             {"arn:aws:iam::" + servicetest.AliceID + ":user/u"},
	"RetiringPrincipal":   {"arn:aws-cn:iam::" + servicetest.AliceID + ":root"},
	"Name":                {kms.RootName},
	"Path":                {"/", "//"},
	"StartTime":           {"2030-01-02T03:04:05Z"},
}

// choice is a value for a field, with a description.
type choice struct {
	words string
	reflect.Value
}

// valuesOf returns potentially invalid values for a field, derived from a valid value.
func valuesOf(name string, right reflect.Value) (all []choice) {
	add := func(words string, v any) { all = append(all, choice{words, reflect.ValueOf(v).Convert(right.Type())}) }
	const odd = "é*?"
	long := strings.Repeat("a", 150_000)
	switch right.Kind() {
	case reflect.Bool:
		add("true", true)
	case reflect.Int, reflect.Int64:
		for _, n := range []int{-1, 0, 1, 99, 1 << 30} {
			add(strconv.Itoa(n), n)
		}
	case reflect.String:
		add("empty", "")
		add("long", right.String()+long)
		add("odd", right.String()+odd)
		for _, s := range specialValues[name] {
			add(strconv.Quote(s), s)
		}
		if right.String() != "" {
			add("right", right.Interface())
		}
	case reflect.Map:
		if right.Type() == reflect.TypeFor[kms.Recipient]() {
			add("given", kms.Recipient{"a": 1})
			break
		}
		of := right.Type().Elem()
		one := func(words, key string, texts ...string) {
			m := reflect.MakeMap(right.Type())
			v := reflect.ValueOf(texts)
			if of.Kind() == reflect.String {
				v = reflect.ValueOf(texts[0])
			}
			m.SetMapIndex(reflect.ValueOf(key), v)
			all = append(all, choice{words, m})
		}
		one("{:v}", "", "v")
		one("{long:v}", long, "v")
		one("{odd:v}", odd, "v")
		one("{k:long}", "k", long)
		one("{k:odd}", "k", odd)
		one("{aws:a:v}", "aws:a", "v")
		one("{k:v}", "k", "v")
		add("empty", reflect.Zero(right.Type()).Interface())
		many, cases := reflect.MakeMap(right.Type()), reflect.MakeMap(right.Type())
		for i := range 2000 {
			many.SetMapIndex(reflect.ValueOf(strconv.Itoa(i)), reflect.Zero(of))
		}
		cases.SetMapIndex(reflect.ValueOf("a"), reflect.Zero(of))
		cases.SetMapIndex(reflect.ValueOf("A"), reflect.Zero(of))
		all = append(all, choice{"many", many}, choice{"{a:,A:}", cases})
	case reflect.Pointer:
		add("nil", reflect.Zero(right.Type()).Interface())
		if right.Type() == reflect.TypeFor[*time.Time]() {
			add("right", right.Interface())
			break
		}
		of := reflect.New(right.Type().Elem())
		if !right.IsNil() {
			of = right
		}
		for _, one := range valuesOf(name, of.Elem()) {
			p := reflect.New(of.Type().Elem())
			p.Elem().Set(one.Value)
			all = append(all, choice{one.words, p})
		}
	case reflect.Slice:
		add("empty", reflect.Zero(right.Type()).Interface())
		if right.Type().Elem().Kind() == reflect.Uint8 {
			add("long", []byte(long))
			break
		}
		of := reflect.New(right.Type().Elem()).Elem()
		if right.Len() > 0 {
			of = right.Index(0)
		}
		many := reflect.MakeSlice(right.Type(), 2000, 2000)
		for i := range many.Len() {
			many.Index(i).Set(of)
		}
		all = append(all, choice{"many", many})
		for _, one := range valuesOf(name, of) {
			all = append(all, choice{"[" + one.words + "]", reflect.Append(reflect.Zero(right.Type()), one.Value)})
		}
	case reflect.Struct:
		if right.Type() == reflect.TypeFor[time.Time]() {
			add("zero", time.Time{})
			break
		}
		for i := range right.NumField() {
			for _, one := range valuesOf(right.Type().Field(i).Name, right.Field(i)) {
				changed := reflect.New(right.Type()).Elem()
				changed.Set(right)
				changed.Field(i).Set(one.Value)
				all = append(all, choice{right.Type().Field(i).Name + " " + one.words, changed})
			}
		}
	default:
		panic(name + ": no values for " + right.Type().String())
	}
	return all
}

// fieldCase is a field with a value, and the error for a request with that value. The error is "" if the value is
// valid.
type fieldCase struct {
	field   int
	words   string
	value   reflect.Value
	refusal string
}

// testdata/refusals.txt lists the validation errors of each operation. Errors about a single field appear in the order
// of precedence that applies when several fields are invalid. Indented lines show errors that need two fields together.
func TestRefusalsOfRequests(t *testing.T) {
	w := newWorld(t, servicetest.Options{Regions: servicetest.TwoRegions.Regions})
	all := servicetest.Requests(aKey, "alias/a", w.Encrypt(t, w.Alice, w.CreateKey(w.Alice), "p", nil))
	w.CheckOnly()
	var text strings.Builder
	for _, op := range kms.OperationsWithAction(kms.APIREST | kms.APIAWS) {
		right := rightOf(t, all, op)
		fixRequest(right)
		who := w.Alice
		if op.Resource == kms.ResourceCluster {
			who = w.Root
		}
		ask := func(some ...*fieldCase) string {
			q := reflect.New(op.RequestType())
			q.Elem().Set(reflect.ValueOf(right).Elem())
			for _, one := range some {
				q.Elem().Field(one.field).Set(one.value)
			}
			if _, err := w.Do(who, op, q.Interface()); kms.CodeOf(err) != kms.CodeDryRun {
				return longRuns.ReplaceAllString(err.Error(), "aa...")
			}
			return ""
		}
		if refusal := ask(); refusal != "" {
			t.Errorf("%s: a right request is refused: %s", op.Name, refusal)
		}
		var members []*fieldCase
		fields := reflect.VisibleFields(op.RequestType())
		slices.SortFunc(fields, func(a, b reflect.StructField) int { return strings.Compare(a.Name, b.Name) })
		for _, field := range fields {
			q := reflect.New(op.RequestType()).Elem()
			q.Set(reflect.ValueOf(right).Elem())
			fillField(q, field)
			first := len(members)
			for _, v := range valuesOf(field.Name, q.FieldByIndex(field.Index)) {
				one := &fieldCase{field: field.Index[0], words: field.Name + " " + v.words, value: v.Value}
				one.refusal = ask(one)
				if like := slices.IndexFunc(members[first:], func(o *fieldCase) bool {
					return one.refusal != "" && o.refusal == one.refusal
				}); like >= 0 {
					members[first+like].words += ", " + v.words
				} else {
					members = append(members, one)
				}
			}
		}
		fmt.Fprintln(&text, op.Name)
		describe(&text, members, func(a, b *fieldCase) string { return ask(a, b) })
	}
	servicetest.Golden(t, "testdata/refusals.txt", text.String())
}

// longRuns matches the padding that makes a value long.
var longRuns = regexp.MustCompile(`a{20,}(\.\.\.)?`)

// describe writes the validation errors of an operation.
func describe(text *strings.Builder, members []*fieldCase, ask func(a, b *fieldCase) string) {
	both := map[[2]*fieldCase]string{}
	for i, b := range members {
		for _, a := range members[:i] {
			if a.field != b.field {
				refusal := ask(a, b)
				both[[2]*fieldCase{a, b}], both[[2]*fieldCase{b, a}] = refusal, refusal
			}
		}
	}
	wrong := slices.DeleteFunc(slices.Clone(members), func(one *fieldCase) bool { return one.refusal == "" })
	rank := map[*fieldCase]int{}
	for len(wrong) > 0 { // Pick the error that takes precedence over all others.
		next := max(0, slices.IndexFunc(wrong, func(a *fieldCase) bool {
			return !slices.ContainsFunc(wrong, func(b *fieldCase) bool {
				return a.refusal != b.refusal && both[[2]*fieldCase{a, b}] == b.refusal
			})
		}))
		fmt.Fprintf(text, "  %s: %s\n", wrong[next].words, wrong[next].refusal)
		rank[wrong[next]] = len(rank)
		wrong = slices.Delete(wrong, next, next+1)
	}
	seen := map[string]bool{}
	for i, b := range members {
		for _, a := range members[:i] {
			refusal, told := both[[2]*fieldCase{a, b}], a.refusal
			if told == "" || b.refusal != "" && rank[b] < rank[a] {
				told = b.refusal
			}
			// Of several equivalent cases, list only the first.
			if like := fmt.Sprint(a.field, b.field, refusal, a.refusal == "", b.refusal == ""); a.field != b.field && refusal != told && !seen[like] {
				seen[like] = true
				fmt.Fprintf(text, "    %s with %s: %s\n", a.words, b.words, cmp.Or(refusal, "right"))
			}
		}
	}
}

func TestEveryOperationIsBound(t *testing.T) {
	s := newWorld(t, servicetest.Options{}).Service
	for _, op := range kms.OperationsWithAction(kms.APIREST | kms.APIAWS | kms.APIKMIP) {
		if s.Handlers[op] == nil {
			t.Errorf("%s does nothing yet: bind it in the package of its subject, such as service/keys", op.Name)
		}
	}
}

// testdata/changes.txt records the field order of each change. A node of another release recognizes a retried change by
// its fields in order. Fields must therefore never move, and new fields must come last, with the tag `since`.
func TestFieldsOfChangesKeepTheirOrder(t *testing.T) {
	s := newWorld(t, servicetest.Options{}).Service
	var text strings.Builder
	for _, op := range kms.OperationsWithAction(kms.APIREST | kms.APIAWS) {
		if u := s.Handlers[op]; u != nil && u.Change != nil {
			fmt.Fprint(&text, op.Name, ":")
			for _, field := range reflect.VisibleFields(op.RequestType()) {
				fmt.Fprint(&text, " ", field.Name)
				if since := field.Tag.Get("since"); since != "" {
					fmt.Fprintf(&text, "(%s)", since)
				}
			}
			fmt.Fprintln(&text)
		}
	}
	servicetest.Golden(t, "testdata/changes.txt", text.String())
}
