package app

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/coder/websocket/wsjson"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/scheduler"
)

// callers lists the roles from the weakest to the strongest. The empty one has no token. The job "j" is in the group
// "jobs".
var callers = []string{"", "viewer", "operator:other", "operator:jobs", "operator", "admin"}

// These are indexes of callers. Each names the weakest one that may send a request.
const (
	anyone = iota
	viewer
	operatorOfAnyGroup
	operatorOfJob
	operatorOfAllGroups
	admin
)

// rightsCase is a request with its expected rights. {run} is an unfinished run of j, and {id} a planned start.
type rightsCase struct {
	weakest     int
	route, body string
	query       string
	// refusal is the status with which the node refuses the request for a reason other than its sender, or 0.
	refusal int
}

func readCases(weakest int, prefix, paths string) (cases []rightsCase) {
	for path := range strings.FieldsSeq(paths) {
		cases = append(cases, rightsCase{weakest: weakest, route: "GET " + prefix + path})
	}
	return cases
}

// expectedRights is written by hand from docs/security.md. Don't derive it from the program's own tables.
var expectedRights = slices.Concat(
	readCases(anyone, "/", `healthz readyz leader api/v1/openapi.json {$} ui ui/login ui/group ui/jobs/{job}/start
		details/{job...}`),
	readCases(viewer, "/", "metrics version config running timeline status"),
	readCases(viewer, "/ui/", `{$} jobs jobs/{job} goto runs runs/{run} runs/{run}/output resources timeline
		tonight machines maintenance notifications cluster activity live`),
	readCases(viewer, "/api/v1/", `jobs jobs/{job} jobs/{job}/next jobs/{job}/skips jobs/{job}/runs jobs/{job}/failing
		jobs/{job}/targets planned-starts planned-starts/{id} skips runs runs/{run} runs/{run}/groups
		runs/{run}/machines runs/{run}/machines/{machine} runs/{run}/machines/{machine}/output
		runs/{run}/machines/{machine}/new-lines resources machines messages salt-states activity overview
		summaries/names summaries/jobs summaries/jobs/{job} summaries/jobs/{job}/warnings summaries/machines
		summaries/machines/{machine} summaries/runs summaries/failed-runs summaries/departures summaries/failures
		summaries/maintenance summaries/config summaries/timeline summaries/plan coverage/{scope}/{name} status version
		events notifications config config/history auth/me maintenance maintenance/{scope} maintenance/{scope}/{name}
		coverage/{scope} cluster cluster/health cluster/ca`),
	readCases(admin, "/api/v1/", "tokens snapshot"),
	[]rightsCase{
		{weakest: anyone, route: "GET /ui/static/{version}/{file}", refusal: 404},
		{weakest: anyone, route: "POST /ui/login", body: "token=wrong", refusal: 401},
		{weakest: anyone, route: "POST /ui/logout"},
		{weakest: anyone, route: "GET /ui/oidc", refusal: 404},
		{weakest: anyone, route: "GET /ui/oidc/callback", refusal: 404},
		{weakest: viewer, route: "GET /ui/", query: "nothing", refusal: 404},
		{weakest: viewer, route: "GET /ui/failing", query: "?job=j&do=start"},
		{weakest: viewer, route: "GET /ws", refusal: 426},
		{weakest: viewer, route: "GET /api/v1/search", query: "?q=x"},
		{weakest: viewer, route: "POST /api/v1/schedule/explain", body: `{"expr": "* * * * *"}`},
		{weakest: viewer, route: "PUT /api/v1/config", body: `{"files": [], "dry_run": true}`},

		{weakest: operatorOfAnyGroup, route: "POST /api/v1/jobs/{job}/targets"},
		{weakest: operatorOfAnyGroup, route: "POST /api/v1/doctor", body: "{}"},
		{weakest: operatorOfAnyGroup, route: "POST /api/v1/notifications/{channel}/test", refusal: 404},
		{weakest: operatorOfAnyGroup, route: "POST /ui/machines"},
		{weakest: operatorOfAnyGroup, route: "POST /ui/notifications", body: "channel=x", refusal: 404},

		{weakest: operatorOfJob, route: "PUT /api/v1/jobs/{job}/known", body: `{"remark": "x"}`},
		{weakest: operatorOfJob, route: "PUT /api/v1/jobs/{job}/known", body: `{"for": "7d"}`},
		{weakest: operatorOfJob, route: "DELETE /api/v1/jobs/{job}/known"},
		{weakest: operatorOfJob, route: "POST /ui/jobs/{job}/known", body: "remark=x"},
		{weakest: operatorOfJob, route: "POST /ui/failing/known", body: "job=j&remark=x"},
		{weakest: operatorOfJob, route: "POST /ui/failing/start", body: "job=j"},
		{weakest: operatorOfJob, route: "POST /ui/jobs/{job}/start"},
		{weakest: operatorOfJob, route: "POST /api/v1/jobs/{job}/runs", body: "{}"},
		{weakest: operatorOfJob, route: "POST /api/v1/jobs/{job}/runs", body: `{"at": "2000-06-01T00:00:00Z"}`},
		{weakest: operatorOfJob, route: "POST /api/v1/runs/{id}/kill"},
		{weakest: operatorOfJob, route: "POST /api/v1/runs/{run}/kill"},
		{weakest: operatorOfJob, route: "POST /api/v1/runs/{run}/machines/{machine}/kill"},
		{weakest: operatorOfJob, route: "POST /ui/runs/{run}/kill"},
		{weakest: operatorOfJob, route: "POST /kill", body: `{"job": "j"}`},
		{weakest: operatorOfJob, route: "POST /api/v1/jobs/{job}/pause"},
		{weakest: operatorOfJob, route: "POST /api/v1/jobs/{job}/resume"},
		{weakest: operatorOfJob, route: "POST /ui/jobs/{job}/pause", body: "for=1h"},
		{weakest: operatorOfJob, route: "POST /ui/jobs/{job}/resume"},
		{weakest: operatorOfJob, route: "PUT /api/v1/maintenance/job/j", body: `{"for": "1h"}`},
		{weakest: operatorOfJob, route: "DELETE /api/v1/maintenance/job/j"},
		{weakest: operatorOfJob, route: "PUT /api/v1/maintenance/group/jobs", body: `{"for": "1h"}`},
		{weakest: operatorOfJob, route: "DELETE /api/v1/maintenance/group/jobs"},
		{weakest: operatorOfJob, route: "POST /ui/maintenance/begin", body: "scope=job&name=j&for=1h&anyway=job+j"},
		{weakest: operatorOfJob, route: "POST /ui/maintenance/end", body: "scope=job&name=j"},

		{weakest: operatorOfAllGroups, route: "PUT /api/v1/maintenance/{scope}/{name}", body: `{"for": "1h"}`},
		{weakest: operatorOfAllGroups, route: "DELETE /api/v1/maintenance/{scope}/{name}"},
		{weakest: operatorOfAllGroups, route: "PUT /api/v1/maintenance/{scope}", body: `{"for": "1h"}`},
		{weakest: operatorOfAllGroups, route: "DELETE /api/v1/maintenance/{scope}"},
		{weakest: operatorOfAllGroups, route: "PUT /api/v1/maintenance", body: `{"for": "1h"}`},
		{weakest: operatorOfAllGroups, route: "DELETE /api/v1/maintenance"},
		{weakest: operatorOfAllGroups, route: "POST /ui/maintenance/begin", body: "scope=all&for=1h&anyway=all+"},
		{weakest: operatorOfAllGroups, route: "POST /ui/maintenance/end", body: "scope=all"},

		{weakest: admin, route: "POST /api/v1/exec", body: `{"command": "id", "targets": ["m1"]}`},
		{weakest: admin, route: "POST /api/v1/targets", body: `{"targets": ["*"]}`},
		{weakest: admin, route: "POST /api/v1/tokens", body: `{"name": "new", "role": "admin"}`},
		{weakest: admin, route: "DELETE /api/v1/tokens/{token}"},
		{weakest: admin, route: "POST /api/v1/config/reload", body: "{}"},
		{weakest: admin, route: "POST /api/v1/config/files", body: `{"dry_run": true}`},
		{weakest: admin, route: "PUT /api/v1/config", body: `{"files": [], "from": 1}`, refusal: 422},
		{weakest: admin, route: "PUT /api/v1/snapshot", body: "no backup", refusal: 415},
		{weakest: admin, route: "POST /api/v1/cluster/init", body: "{}", refusal: 409},
		{weakest: admin, route: "POST /api/v1/cluster/moved", refusal: 409},
		{weakest: admin, route: "POST /api/v1/cluster/leave", body: "{}", refusal: 409},
		{weakest: admin, route: "DELETE /api/v1/cluster/members/{node}", refusal: 409},
		{weakest: admin, route: "POST /api/v1/cluster/transfer-leader", body: "{}"},
		{weakest: admin, route: "POST /ui/cluster/leader"},
	},
)

// silentLauncher matches machines, but starts no wrappers. Its runs stay unfinished until their start window ends.
type silentLauncher struct{ scheduler.Launcher }

func (silentLauncher) StandbyKey(*model.Job) string { return "" } // no standby wrappers

func (silentLauncher) Publish(context.Context, *model.Launch, *model.Job, time.Duration) error {
	return nil
}

// rightsRig is a cluster that requires tokens. Its job j is failing.
type rightsRig struct {
	*testCluster
	node   *App
	tokens map[string]string // by role
}

func withRightsRig(t *testing.T, test func(r *rightsRig)) {
	prepare := func(tc *testCluster) {
		tc.adjustOptions = func(_ string, o *Options) {
			o.Hooks.WrapLauncher = func(l scheduler.Launcher) scheduler.Launcher { return silentLauncher{l} }
		}
	}
	withCustomCluster(t, prepare, func(tc *testCluster) {
		for _, name := range nodeNames {
			tc.writeConfig(name, "saltpeter_config: {launcher: local, local_minions: [m1], start_window: 30s}\n"+
				"j: {schedule: never, targets: m1, command: 'true', allow_overlap: 'i know what i am doing!'}")
		}
		time.Sleep(10 * time.Second)
		r := &rightsRig{testCluster: tc, node: tc.leader(), tokens: map[string]string{}}
		for _, role := range callers[viewer:] {
			var token api.Token
			name := strings.ReplaceAll(role, ":", "-")
			r.askAsRoot("POST /api/v1/tokens", `{"name": "`+name+`", "role": "`+role+`"}`, &token)
			r.tokens[role] = token.Secret
		}
		r.start("{}")
		time.Sleep(time.Minute)
		test(r)
	})
}

func (r *rightsRig) send(origin server.Origin, token, request, body string) *httptest.ResponseRecorder {
	ctx, cancel := context.WithTimeout(r.t.Context(), 5*time.Second) // ends the streams
	defer cancel()
	method, path, _ := strings.Cut(request, " ")
	req := httptest.NewRequestWithContext(ctx, method, path, strings.NewReader(body))
	req.Host = "localhost"
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	if strings.HasPrefix(path, "/ui/") {
		req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	} else if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	resp := httptest.NewRecorder()
	r.node.api.Handler(origin).ServeHTTP(resp, req)
	return resp
}

func (r *rightsRig) askAsRoot(request, body string, answer any) {
	resp := r.send(server.OriginSocket, "", request, body)
	if err := json.Unmarshal(resp.Body.Bytes(), answer); err != nil || resp.Code >= 300 {
		r.t.Fatalf("%s: status %d, %v: %s", request, resp.Code, err, resp.Body)
	}
}

// start starts or plans j, and returns the ID once the run has its machine.
func (r *rightsRig) start(body string) string {
	var started struct {
		ID      string
		Planned struct{ ID string } `json:"planned_start"`
	}
	r.askAsRoot("POST /api/v1/jobs/j/runs", body, &started)
	time.Sleep(100 * time.Millisecond)
	return started.ID + started.Planned.ID
}

// countActions returns how many actions of people the cluster has recorded.
func (r *rightsRig) countActions() int {
	var activity struct{ Items []any }
	r.askAsRoot("GET /api/v1/activity?limit=1000", "", &activity)
	return len(activity.Items)
}

// fillIn replaces the placeholders of a route.
func (r *rightsRig) fillIn(route string) string {
	if strings.Contains(route, "{run}") || route == "POST /kill" {
		route = strings.Replace(route, "{run}", r.start("{}"), 1)
	}
	if strings.Contains(route, "{id}") {
		later := time.Now().Add(time.Hour).Format(time.RFC3339)
		route = strings.Replace(route, "{id}", r.start(`{"at": "`+later+`"}`), 1)
	}
	return strings.NewReplacer("{$}", "", "{job}", "j", "{job...}", "j", "{machine}", "m1", "{scope}/{name}",
		"machine/m1", "{scope}", "all", "{token}", "new", "{node}", "n-b", "{channel}", "x", "{version}/{file}", "1/x",
	).Replace(route)
}

func isDenial(resp *httptest.ResponseRecorder) bool {
	return resp.Code == 401 || resp.Code == 403 || strings.HasPrefix(resp.Header().Get("Location"), "/ui/login?back")
}

// The weakest caller goes first, so a denial can't be due to a stronger caller having already done the action.
func TestEveryRouteForEveryRole(t *testing.T) {
	withRightsRig(t, func(r *rightsRig) {
		for _, test := range expectedRights {
			request := r.fillIn(test.route) + test.query
			actions := r.countActions()

			for i, role := range callers {
				resp := r.send(server.OriginNetwork, r.tokens[role], request, test.body)

				switch hasSucceeded := resp.Code < 400 && !isDenial(resp); {
				case i < test.weakest && (!isDenial(resp) || r.countActions() != actions):
					t.Errorf("%s %s as %q: status %d, want a denial without effect",
						request, test.body, role, resp.Code)
				case i < test.weakest, test.refusal != 0 && resp.Code == test.refusal:
				case isDenial(resp), i == test.weakest && !hasSucceeded:
					t.Errorf("%s %s as %q: status %d: %.300s", request, test.body, role, resp.Code, resp.Body)
				}
			}
		}
	})
}

func TestEveryRouteHasExpectedRights(t *testing.T) {
	var routes []string
	withRightsRig(t, func(r *rightsRig) {
		var description struct{ Paths map[string]map[string]any }
		r.askAsRoot("GET /api/v1/openapi.json", "", &description)
		for path, operations := range description.Paths {
			for method := range operations {
				routes = append(routes, strings.ToUpper(method)+" "+path)
			}
		}
	})
	// The pages and the Python program's routes have no description.
	for file, pattern := range map[string]string{
		"../ui/ui.go":                 `"((?:GET|POST|PUT|DELETE) /[^"]*)"`,
		"../api/pythonapi/service.go": `(?:\t|Mount\()"(/\w+)"`,
	} {
		source, err := os.ReadFile(file)
		matches := regexp.MustCompile(pattern).FindAllSubmatch(source, -1)
		if err != nil || len(matches) < 7 {
			t.Fatalf("found %d routes in %s (%v); has the file changed?", len(matches), file, err)
		}
		for _, match := range matches {
			routes = append(routes, string(match[1]))
		}
	}

	source, _ := os.ReadFile("../api/server/handler.go")
	if count := strings.Count(string(source), "mux.Handle"); count != 5 {
		t.Errorf("api/server/handler.go registers handlers in %d places: add new routes to expectedRights", count)
	}

	for _, route := range routes {
		isListed := func(test rightsCase) bool {
			return test.route == route || strings.HasSuffix(test.route, " "+route)
		}
		if !slices.ContainsFunc(expectedRights, isListed) {
			t.Errorf("add %s to expectedRights", route)
		}
	}
}

// The Python program's web UI sends its actions over /ws.
func TestEveryWebSocketActionForEveryRole(t *testing.T) {
	withRightsRig(t, func(r *rightsRig) {
		dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return r.net.Host("pc").Dial(ctx, addr) }
		transport := &http.Transport{DialContext: dial}
		defer transport.CloseIdleConnections()
		for _, message := range []string{
			`{"run": "j"}`, `{"killCron": "j"}`, `{"killMachine": {"cron": "j", "machine": "m1"}}`,
		} {
			for i, role := range callers[viewer:] {
				r.start("{}")
				actions := r.countActions()
				conn, _, err := websocket.Dial(r.t.Context(), "ws://a:8888/ws", &websocket.DialOptions{
					HTTPClient: &http.Client{Transport: transport},
					HTTPHeader: http.Header{"Authorization": {"Bearer " + r.tokens[role]}},
				})
				if err != nil {
					t.Fatal(err)
				}
				answers := websocket.NetConn(r.t.Context(), conn, websocket.MessageText)
				go func() { _, _ = io.Copy(io.Discard, answers) }()

				err = wsjson.Write(r.t.Context(), conn, json.RawMessage(message))
				time.Sleep(time.Second)

				if hasActed := r.countActions() > actions; err != nil || hasActed != (viewer+i >= operatorOfJob) {
					t.Errorf("%s as %s has had an effect: %t (%v)", message, role, hasActed, err)
				}
				conn.CloseNow()
			}
		}
	})
}
