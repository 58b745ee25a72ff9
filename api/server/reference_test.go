package server

import (
	"fmt"
	"net/http"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// allRoutes returns the routes of a server that has all optional backends.
func allRoutes() map[string]map[string]route {
	return groupRoutesByPath((&Server{
		cfg: Config{
			Cluster:  struct{ Members }{},
			Machines: struct{ Machines }{},
			Backups:  struct{ Backups }{},
			Metrics:  http.NotFoundHandler(),
		},
	}).routes())
}

// docs/api.md must name every key of the most used response types, and list every event type under its topic.
func TestResponsesAreDocumented(t *testing.T) {
	doc, err := os.ReadFile("../../docs/api.md")
	if err != nil {
		t.Fatal(err)
	}
	for heading, response := range map[string]any{
		"A run": api.Run{}, "A machine": api.Machine{}, "A piece of output": api.OutputPiece{}, "An event": api.Event{},
	} {
		_, section, _ := strings.Cut(string(doc), "\n**"+heading+"**")
		section, _, _ = strings.Cut(section, "\n**")
		for _, f := range reflect.VisibleFields(reflect.TypeOf(response)) {
			if key, _, _ := strings.Cut(f.Tag.Get("json"), ","); !strings.Contains(section, "`"+key+"`") {
				t.Errorf("%s: key %s is not documented", heading, key)
			}
		}
	}
	for e := model.EventRunClaimed; !strings.HasPrefix(e.String(), "event "); e++ {
		_, types, _ := strings.Cut(string(doc), "\n| `"+eventTopic(e)+"` |")
		types, _, _ = strings.Cut(types, "\n")
		if !strings.Contains(types, "`"+e.String()+"`") {
			t.Errorf("event %s is not documented under topic %s", e, eventTopic(e))
		}
	}
}

// docs/security.md must contain every row of the permissions table.
func TestPermissionsAreDocumented(t *testing.T) {
	doc, err := os.ReadFile("../../docs/security.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range permissions {
		if line := fmt.Sprintf("\n| %s | %s |\n", r.description, r.minRole); !strings.Contains(string(doc), line) {
			t.Errorf("docs/security.md lacks the line%s", line)
		}
	}
}

// Every route and parameter must have a description for /api/v1/openapi.json.
func TestRoutesAreDescribed(t *testing.T) {
	for path, methods := range allRoutes() {
		for method, rt := range methods {
			if rt.summary == "" || rt.responseType == nil {
				t.Errorf("%s %s: add a summary and a response type in routes.go", method, path)
			}
			for _, name := range rt.params {
				if paramDocs[name].description == "" {
					t.Errorf("%s %s: add %q to parameters, in routes.go", method, path, name)
				}
			}
		}
	}
}
