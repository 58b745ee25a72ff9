package server

import (
	"fmt"
	"net/http"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// everyRoute gives the routes of a node that has all its parts.
func everyRoute() map[string]map[string]route {
	return resources((&Server{cfg: Config{Cluster: struct{ Members }{}, Machines: struct{ Machines }{}, Backups: struct{ Backups }{}, Metrics: http.NotFoundHandler()}}).routes())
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
