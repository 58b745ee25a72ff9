package server_test

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
)

// wholeNode is what a node has beside the replicated state.
type wholeNode struct {
	server.Members
	server.Machines
	server.Backups
}

func (wholeNode) Cluster(context.Context) (api.Cluster, error) {
	n := int64(3)
	return api.Cluster{Members: []api.ClusterMember{{Member: api.Member{Name: "sp-1"}, ClockMillis: &n}}, Schedules: &api.Schedules{Jobs: 1}}, nil
}
func (wholeNode) Health(context.Context) (api.Health, error) {
	return api.Health{Checks: []api.Check{{Check: "x"}}}, nil
}
func (wholeNode) Moved(context.Context, saltpeter.Actor) (api.Member, error) {
	return api.Member{Name: "sp-1"}, nil
}
func (wholeNode) Init(context.Context, saltpeter.Actor, bool) (api.ClusterBegun, error) {
	return api.ClusterBegun{}, nil
}
func (wholeNode) Leave(context.Context, saltpeter.Actor, bool) (api.Removed, error) {
	return api.Removed{}, nil
}
func (wholeNode) Remove(context.Context, saltpeter.Actor, string, bool) (api.Removed, error) {
	return api.Removed{}, nil
}
func (wholeNode) Transfer(context.Context, saltpeter.Actor, string) (api.Transferred, error) {
	return api.Transferred{}, nil
}
func (wholeNode) Masters(context.Context) []api.SaltMaster { return []api.SaltMaster{{Name: "m"}} }
func (wholeNode) Match(context.Context, string, []string, bool) (api.Matched, error) {
	return api.Matched{Targets: []string{}, Machines: []api.MatchedMachine{{Machine: "db07", Known: true}}}, nil
}
func (wholeNode) Diagnose(context.Context, []string) (api.Health, error) {
	return api.Health{Checks: []api.Check{{Check: "x", Machine: "db07"}}}, nil
}
func (wholeNode) DiagnoseFleet(context.Context, string) (api.Diagnosis, error) {
	return api.Diagnosis{}, nil
}
func (wholeNode) Save(context.Context, io.Writer, api.SaveOptions) error { return nil }
func (wholeNode) Restore(_ context.Context, _ saltpeter.Actor, r io.Reader, _ api.RestoreOptions) (api.Restored, error) {
	_, err := io.Copy(io.Discard, r)
	return api.Restored{}, err
}

// described is as much of a description as the tests need.
type described struct {
	Paths map[string]map[string]struct {
		Parameters []struct {
			Name, In string
			Schema   struct {
				Type   any
				Format string
			}
		}
		RequestBody struct {
			Content map[string]struct {
				Schema struct {
					Ref string `json:"$ref"`
				}
				Example json.RawMessage
			}
		}
		Responses map[string]struct {
			Content map[string]struct{ Schema json.RawMessage }
		}
	}
	Components struct {
		Schemas map[string]struct{ Properties map[string]any }
	}
}

// paths has something for each name in a path.
var paths = strings.NewReplacer("{job}", "backup_databases", "{run}", "cache%2Fwarm%20%E2%98%83%20100%25_1795417495", "{machine}", "web2", "{scope}", "machine",
	"{name}", "db07,web*", "{node}", "sp-1", "{token}", "mira", "{channel}", "ops")

func wholeServer(t *testing.T) http.Handler {
	t.Helper()
	n := apitest.SampleNode()
	if _, err := n.PutToken(t.Context(), saltpeter.Actor{}, saltpeter.Token{Name: "mira", Role: saltpeter.RoleViewer, Hash: saltpeter.DigestOf([]byte("x"))}); err != nil {
		t.Fatal(err)
	}
	n.Configure(func(s *saltpeter.Settings) { s.Channels = []saltpeter.Channel{{Name: "ops"}} })
	whole := wholeNode{}
	s, err := server.New(server.Config{Node: n, Cluster: whole, Machines: whole, Backups: whole, Now: n.Now, Metrics: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})})
	if err != nil {
		t.Fatal(err)
	}
	return s.Handler(server.OriginNetwork)
}

// TestAnswersAreAsDescribed asks every route that /api/v1/openapi.json has, and holds the answers to their schemas, which allow no key that they
// don't name.
func TestAnswersAreAsDescribed(t *testing.T) {
	raw := bodyOf(t, ask(wholeServer(t), "GET", "/api/v1/openapi.json", ""))
	var d described
	if err := json.Unmarshal(raw, &d); err != nil {
		t.Fatal(err)
	}
	strict := bytes.ReplaceAll(raw, []byte(`"properties":`), []byte(`"additionalProperties":false,"properties":`))
	doc, err := jsonschema.UnmarshalJSON(bytes.NewReader(strict))
	if err != nil {
		t.Fatal(err)
	}
	compiler := jsonschema.NewCompiler()
	compiler.AssertFormat()
	if err := compiler.AddResource("mem:///api.json", doc); err != nil {
		t.Fatal(err)
	}
	for _, path := range slices.Sorted(maps.Keys(d.Paths)) {
		for method, op := range d.Paths[path] {
			t.Run(method+" "+path, func(t *testing.T) {
				body := op.RequestBody.Content["application/json"]
				target := path
				if !strings.Contains(path, "{name}") {
					target = strings.Replace(path, "{scope}", "all", 1)
				}
				target = paths.Replace(target)
				if strings.HasSuffix(path, "/events") {
					target += "?since=0&follow=false"
				}
				if strings.HasSuffix(path, "/search") {
					target += "?q=space"
				}
				kind := "application/json"
				if _, is := op.RequestBody.Content["application/octet-stream"]; is {
					kind = "application/octet-stream"
				}
				resp := ask(wholeServer(t), strings.ToUpper(method), target, string(body.Example), "Content-Type: "+kind)
				want, known := op.Responses[strconv.Itoa(resp.StatusCode)]
				if !known {
					t.Fatalf("%s %s", resp.Status, bodyOf(t, resp))
				}
				if answer, is := want.Content["application/json"]; is && answer.Schema != nil {
					pointer := "mem:///api.json#/paths/" + strings.NewReplacer("~", "~0", "/", "~1", "{", "%7B", "}", "%7D").Replace(path) + "/" + method + "/responses/" + strconv.Itoa(resp.StatusCode) + "/content/application~1json/schema"
					schema, err := compiler.Compile(pointer)
					if err != nil {
						t.Fatal(err)
					}
					text := bodyOf(t, resp)
					value, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
					if err == nil {
						err = schema.Validate(value)
					}
					if err != nil {
						t.Errorf("%v\n%s", err, text)
					}
				}
				if kind != "application/json" || method == "get" || method == "delete" {
					return
				}
				keys := slices.Sorted(maps.Keys(d.Components.Schemas[strings.TrimPrefix(body.Schema.Ref, "#/components/schemas/")].Properties))
				if p := problemOf(t, ask(wholeServer(t), strings.ToUpper(method), target, `{"no such key": 1}`)); len(p.Errors) != 1 || p.Errors[0].Hint != "allowed: "+strings.Join(keys, ", ") {
					t.Errorf("it takes %+v, and described are %v", p, keys)
				}
			})
		}
	}
}

// TestInvalidParametersAreRefused asks every route with each of its numbers, flags and times set to a word.
func TestInvalidParametersAreRefused(t *testing.T) {
	var d described
	if err := json.Unmarshal(bodyOf(t, ask(wholeServer(t), "GET", "/api/v1/openapi.json", "")), &d); err != nil {
		t.Fatal(err)
	}
	s, asked := wholeServer(t), 0
	for path, methods := range d.Paths {
		for method, op := range methods {
			for _, p := range op.Parameters {
				// The resources come in one page, whatever the limit.
				if p.In != "query" || p.Schema.Type == "string" && p.Schema.Format == "" || path == "/api/v1/resources" && p.Name == "limit" {
					continue
				}
				target := path
				if !strings.Contains(path, "{name}") {
					target = strings.Replace(path, "{scope}", "all", 1)
				}
				resp := ask(s, strings.ToUpper(method), paths.Replace(target)+"?"+p.Name+"=wrong", "")
				if body := bodyOf(t, resp); resp.StatusCode != 400 || !bytes.Contains(body, []byte("parameter "+p.Name)) {
					t.Errorf("%s %s?%s=wrong: %s %.200s", method, path, p.Name, resp.Status, body)
				}
				asked++
			}
		}
	}
	if asked == 0 {
		t.Error("no route has such a parameter")
	}
}
