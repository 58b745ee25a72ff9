package server

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/manual"
)

// tableOf says in which table of docs/api.md the resources that begin with a word stand.
var tableOf = map[string]string{
	"jobs": "jobs", "skips": "jobs", "schedule": "jobs",
	"runs": "runs", "exec": "runs", "search": "runs", "messages": "runs", "resources": "runs",
	"maintenance": "maintenance", "coverage": "maintenance",
	"status": "cluster", "version": "cluster", "openapi.json": "cluster", "cluster": "cluster", "config": "cluster", "snapshot": "cluster",
	"machines": "access", "targets": "access", "doctor": "access", "events": "access", "activity": "access", "auth": "access", "tokens": "access", "notifications": "access",
	"overview": "summaries", "summaries": "summaries",
	"": "probes",
}

// TestResourcesAreDocumented: docs/api.md has a line for every resource, made of what describes it.
func TestResourcesAreDocumented(t *testing.T) {
	lines := map[string][]string{}
	all := everyRoute()
	for _, path := range slices.Sorted(maps.Keys(all)) {
		first, _, _ := strings.Cut(path, "/")
		table, ok := tableOf[first]
		if !ok {
			t.Fatalf("%s has no table in docs/api.md: add %q to tableOf", path, first)
		}
		if strings.HasPrefix(path, "maintenance/") { // told in words
			continue
		}
		for _, method := range slices.Sorted(maps.Keys(all[path])) {
			lines[table] = append(lines[table], documentedRoute(method, path, all[path][method]))
		}
	}
	tables := map[string]string{"parameters": parameterTable()}
	for name, rows := range lines {
		tables[name] = "| request | role | |\n|---|---|---|\n" + strings.Join(rows, "")
	}
	manual.Keep(t, "../../docs/api.md", "go test ./api/server -update", tables)
}

// everyRoute gives the routes of a node that has all its parts.
func everyRoute() map[string]map[string]route {
	return resources((&Server{cfg: Config{Cluster: struct{ Members }{}, Machines: struct{ Machines }{}, Backups: struct{ Backups }{}, Metrics: http.NotFoundHandler()}}).routes())
}

// documentedRoute is the line of a route: what it does, its parameters, and the keys of its body.
func documentedRoute(method, path string, rt route) string {
	role := " "
	if rt.access != needNothing {
		role = fmt.Sprintf(" %s ", rights[rt.access].role)
	}
	said := rt.does
	if named := slices.DeleteFunc(slices.Clone(rt.params), func(p string) bool { return slices.Contains(everywhere, p) }); len(named) > 0 {
		said += ": `" + strings.Join(named, "` `") + "`"
	}
	if body := reflect.TypeOf(rt.takes); body != nil && body.Kind() == reflect.Struct {
		var keys []string
		for _, f := range reflect.VisibleFields(body) {
			if key, _, _ := strings.Cut(f.Tag.Get("json"), ","); key != "" {
				keys = append(keys, "`"+key+"`")
			}
		}
		said += ". Body: " + strings.Join(keys, ", ")
	}
	return fmt.Sprintf("| `%s %s` |%s| %s |\n", method, path, role, said)
}

// everywhere are the parameters that docs/api.md tells of in words.
var everywhere = append([]string{"limit", "cursor"}, waitParams...)

func parameterTable() string {
	var out strings.Builder
	out.WriteString("| parameter | |\n|---|---|\n")
	for _, name := range slices.Sorted(maps.Keys(parameters)) {
		fmt.Fprintf(&out, "| `%s` | %s |\n", name, parameters[name].text)
	}
	return out.String()
}

// TestAnswersAreDocumented: docs/api.md names every key of what programs read most, and every type of event beside its topic.
func TestAnswersAreDocumented(t *testing.T) {
	doc, err := os.ReadFile("../../docs/api.md")
	if err != nil {
		t.Fatal(err)
	}
	for heading, shape := range map[string]any{"A run": api.Run{}, "A machine": api.Machine{}, "A piece of output": api.OutputPiece{}, "An event": api.Event{}} {
		_, about, _ := strings.Cut(string(doc), "\n**"+heading+"**")
		about, _, _ = strings.Cut(about, "\n**")
		for _, f := range reflect.VisibleFields(reflect.TypeOf(shape)) {
			if key, _, _ := strings.Cut(f.Tag.Get("json"), ","); !strings.Contains(about, "`"+key+"`") {
				t.Errorf("%s: the key %s is not there", heading, key)
			}
		}
	}
	for e := saltpeter.EventRunClaimed; !strings.HasPrefix(e.String(), "event "); e++ {
		_, types, _ := strings.Cut(string(doc), "\n| `"+topicOf(e)+"` |")
		if types, _, _ = strings.Cut(types, "\n"); !strings.Contains(types, "`"+e.String()+"`") {
			t.Errorf("%s is not among the events of %s", e, topicOf(e))
		}
	}
}

// TestRightsAreDocumented: the document shows the table that decides.
func TestRightsAreDocumented(t *testing.T) {
	doc, err := os.ReadFile("../../docs/security.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range rights {
		if line := fmt.Sprintf("\n| %s | %s |\n", r.what, r.role); !strings.Contains(string(doc), line) {
			t.Errorf("docs/security.md lacks the line%s", line)
		}
	}
}

// TestRoutesAreDescribed: /api/v1/openapi.json knows every route and parameter.
func TestRoutesAreDescribed(t *testing.T) {
	for path, methods := range everyRoute() {
		for method, rt := range methods {
			if rt.does == "" || rt.gives == nil {
				t.Errorf("%s %s: say what it does and gives, in routes.go", method, path)
			}
			for _, name := range rt.params {
				if parameters[name].text == "" {
					t.Errorf("%s %s: add %q to parameters, in routes.go", method, path, name)
				}
			}
		}
	}
}
