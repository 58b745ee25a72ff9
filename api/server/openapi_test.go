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
	"testing/synctest"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
)

// fakeBackends implements the optional backends, so that the server has all its routes.
type fakeBackends struct {
	server.Members
	server.Machines
	server.Backups
}

func (fakeBackends) Cluster(context.Context) (api.Cluster, error) {
	n := int64(3)
	return api.Cluster{
		Members:   []api.ClusterMember{{Name: "sp-1", ClockOffsetMillis: &n}},
		Schedules: &api.Schedules{Jobs: 1},
	}, nil
}
func (fakeBackends) Health(context.Context) (api.Health, error) {
	return api.Health{Checks: []api.Check{{Check: "x"}}}, nil
}
func (fakeBackends) ConfirmMove(context.Context, model.Actor) (api.Member, error) {
	return api.Member{Name: "sp-1"}, nil
}
func (fakeBackends) Init(context.Context, model.Actor, bool) (api.ClusterBegun, error) {
	return api.ClusterBegun{}, nil
}
func (fakeBackends) Leave(context.Context, model.Actor, bool) (api.Removed, error) {
	return api.Removed{}, nil
}
func (fakeBackends) Remove(context.Context, model.Actor, string, bool) (api.Removed, error) {
	return api.Removed{}, nil
}
func (fakeBackends) TransferLeader(context.Context, model.Actor, string) (api.Transferred, error) {
	return api.Transferred{}, nil
}
func (fakeBackends) Masters(context.Context) []api.SaltMaster { return []api.SaltMaster{{Name: "m"}} }
func (fakeBackends) Match(context.Context, string, []string, bool) (api.Matched, error) {
	return api.Matched{Targets: []string{}, Machines: []api.MatchedMachine{{Machine: "db07", Known: true}}}, nil
}

func (f fakeBackends) MatchJob(ctx context.Context, job *model.Job, ping bool) (api.Matched, error) {
	return f.Match(ctx, job.TargetType, job.Targets, ping)
}
func (fakeBackends) Diagnose(context.Context, []string) (api.Health, error) {
	return api.Health{Checks: []api.Check{{Check: "x", Machine: "db07"}}}, nil
}
func (fakeBackends) DiagnoseFleet(context.Context, string) (api.Diagnosis, error) {
	return api.Diagnosis{}, nil
}
func (fakeBackends) Save(context.Context, io.Writer, api.SaveOptions) error { return nil }
func (fakeBackends) Restore(
	_ context.Context, _ model.Actor, r io.Reader, _ api.RestoreOptions,
) (api.Restored, error) {
	_, err := io.Copy(io.Discard, r)
	return api.Restored{}, err
}

// openAPIDoc is the part of an OpenAPI document that the tests need.
type openAPIDoc struct {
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

// samplePathValues replaces each path parameter with a value that exists in the sample node.
var samplePathValues = strings.NewReplacer(
	"{job}", "backup_databases",
	"{run}", "cache%2Fwarm%20%E2%98%83%20100%25_1795417495",
	"{id}", "backup_databases_1795485600",
	"{machine}", "web2",
	"{scope}", "machine",
	"{name}", "db07,web*",
	"{node}", "sp-1",
	"{token}", "mira",
	"{channel}", "ops",
)

func newFullHandler(t *testing.T) http.Handler {
	t.Helper()
	n := apitest.SampleNode()
	token := model.Token{Name: "mira", Role: model.RoleViewer, Hash: model.DigestOf([]byte("x"))}
	if _, err := n.PutToken(t.Context(), model.Actor{}, token); err != nil {
		t.Fatal(err)
	}
	req := model.StartRequest{Job: "backup_databases", At: 1795485600, Machines: []string{"server01"}}
	if _, err := n.PlanStart(t.Context(), model.Actor{Name: "mira"}, req); err != nil {
		t.Fatal(err)
	}
	n.Configure(func(s *model.Settings) { s.Channels = []model.Channel{{Name: "ops"}} })
	backends := fakeBackends{}
	s, err := server.New(server.Config{
		Node:     n,
		Cluster:  backends,
		Machines: backends,
		Backups:  backends,
		Now:      n.Now,
		Metrics:  http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}),
	})
	if err != nil {
		t.Fatal(err)
	}
	return s.Handler(server.OriginNetwork)
}

// Generated clients name their types after the schemas, and the schemas are named after the Go types.
func TestOpenAPISchemaNamesStay(t *testing.T) {
	var spec openAPIDoc
	raw := mustReadBody(t, doRequest(newFullHandler(t), "GET", "/api/v1/openapi.json", ""))
	if err := json.Unmarshal(raw, &spec); err != nil {
		t.Fatal(err)
	}
	names := slices.Sorted(maps.Keys(spec.Components.Schemas))
	apitest.AssertGolden(t, "schema-names.golden", []byte(strings.Join(names, "\n")+"\n"))
}

// TestResponsesMatchOpenAPI calls every route in /api/v1/openapi.json and validates the response against its schema.
// Keys that the schema does not list are errors.
func TestResponsesMatchOpenAPI(t *testing.T) {
	raw := mustReadBody(t, doRequest(newFullHandler(t), "GET", "/api/v1/openapi.json", ""))
	var spec openAPIDoc
	if err := json.Unmarshal(raw, &spec); err != nil {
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
	for _, path := range slices.Sorted(maps.Keys(spec.Paths)) {
		for method, op := range spec.Paths[path] {
			t.Run(method+" "+path, func(t *testing.T) {
				body := op.RequestBody.Content["application/json"]
				target := path
				if !strings.Contains(path, "{name}") {
					target = strings.Replace(path, "{scope}", "all", 1)
				}
				target = samplePathValues.Replace(target)
				if strings.HasSuffix(path, "/events") {
					target += "?since=0&follow=false"
				}
				if strings.HasSuffix(path, "/search") {
					target += "?q=space"
				}
				contentType := "application/json"
				if _, ok := op.RequestBody.Content["application/octet-stream"]; ok {
					contentType = "application/octet-stream"
				}
				var resp *http.Response
				synctest.Test(t, func(t *testing.T) {
					resp = doRequest(newFullHandler(t), strings.ToUpper(method), target, string(body.Example),
						"Content-Type: "+contentType)
				})
				want, known := op.Responses[strconv.Itoa(resp.StatusCode)]
				if !known {
					t.Fatalf("status %s is not in the OpenAPI spec: %s", resp.Status, mustReadBody(t, resp))
				}
				if content, ok := want.Content["application/json"]; ok && content.Schema != nil {
					pointer := "mem:///api.json#/paths/" +
						strings.NewReplacer("~", "~0", "/", "~1", "{", "%7B", "}", "%7D").Replace(path) + "/" + method +
						"/responses/" + strconv.Itoa(resp.StatusCode) + "/content/application~1json/schema"
					schema, err := compiler.Compile(pointer)
					if err != nil {
						t.Fatal(err)
					}
					text := mustReadBody(t, resp)
					value, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
					if err == nil {
						err = schema.Validate(value)
					}
					if err != nil {
						t.Errorf("response does not match the schema: %v\n%s", err, text)
					}
				}
				if contentType != "application/json" || method == "get" || method == "delete" {
					return
				}
				schemaName := strings.TrimPrefix(body.Schema.Ref, "#/components/schemas/")
				keys := slices.Sorted(maps.Keys(spec.Components.Schemas[schemaName].Properties))
				rejected := doRequest(newFullHandler(t), strings.ToUpper(method), target, `{"no such key": 1}`)
				p := mustReadProblem(t, rejected)
				if len(p.Errors) != 1 || p.Errors[0].Hint != "allowed: "+strings.Join(keys, ", ") {
					t.Errorf("problem = %+v, want the allowed keys to be the documented %v", p, keys)
				}
			})
		}
	}
}

// TestRoutesRejectInvalidParameters calls every route with each numeric, boolean and time parameter set to an invalid
// value.
func TestRoutesRejectInvalidParameters(t *testing.T) {
	var spec openAPIDoc
	specJSON := mustReadBody(t, doRequest(newFullHandler(t), "GET", "/api/v1/openapi.json", ""))
	if err := json.Unmarshal(specJSON, &spec); err != nil {
		t.Fatal(err)
	}
	handler, checked := newFullHandler(t), 0
	for path, methods := range spec.Paths {
		for method, op := range methods {
			for _, p := range op.Parameters {
				// Skip plain string parameters, and the limit of /api/v1/resources.
				if p.In != "query" || (p.Schema.Type == "string" && p.Schema.Format == "") ||
					(path == "/api/v1/resources" && p.Name == "limit") {
					continue
				}
				target := path
				if !strings.Contains(path, "{name}") {
					target = strings.Replace(path, "{scope}", "all", 1)
				}
				resp := doRequest(handler, strings.ToUpper(method),
					samplePathValues.Replace(target)+"?"+p.Name+"=wrong", "")
				if body := mustReadBody(t, resp); resp.StatusCode != 400 ||
					!bytes.Contains(body, []byte("parameter "+p.Name)) {
					t.Errorf("%s %s?%s=wrong: got %s %.200s, want 400 naming the parameter",
						method, path, p.Name, resp.Status, body)
				}
				checked++
			}
		}
	}
	if checked == 0 {
		t.Error("no parameter was checked")
	}
}
