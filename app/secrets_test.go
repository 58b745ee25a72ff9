package app

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
)

// jobWithSecrets has a different marker in each place. Only those with "Public" may be read by everybody.
const jobWithSecrets = `schedule: never, command: 'echo PublicOutput; false', parameters: {SIZE: '.*'},
  env: {PASSWORD: MarkerInEnv, SIZE: PublicDefault, DIRS: '~/MarkerInWarning'},
  heartbeat_url: 'http://127.0.0.1:1/MarkerInHeartbeat'`

// secretsRig is a node that has run jobWithSecrets and a command of spctl exec, both with the real wrapper.
type secretsRig struct {
	*realNode
	tokens map[string]string // by role
	runs   []string
	// secrets maps each text that others must not read to its kind.
	secrets map[string]string
}

func newSecretsRig(t *testing.T) *secretsRig {
	r := &secretsRig{realNode: newRealNode(t, "10m", jobWithSecrets), tokens: map[string]string{}}
	misspelled := "k: {sec: 0, min: 0, hour: 0, dom: 1, mon: 1, dow: '*', year: 2099, targets: local-1,\n" +
		"  command: id, environment: {PASSWORD: MarkerInTypo}}"
	if err := os.WriteFile(r.dir+"/config/b.yaml", []byte(misspelled), 0o600); err != nil {
		t.Fatal(err)
	}
	r.start(Hooks{})
	for _, role := range []string{"viewer", "operator", "admin"} {
		var token api.Token
		r.decode(r.send("", "POST /api/v1/tokens", `{"name": "`+role+`", "role": "`+role+`"}`), &token)
		r.tokens[role] = token.Secret
	}
	for request, body := range map[string]string{
		"POST /api/v1/jobs/j/runs": "{}",
		"POST /api/v1/exec": `{"command": "echo Marker''InOutput; false MarkerInCommand", "targets": ["local-1"],
			"env": {"PASSWORD": "MarkerInExecEnv"}}`,
	} {
		var run api.Run
		r.decode(r.send("", request, body), &run)
		r.runs = append(r.runs, run.ID)
		await.True(t, "the end of "+run.ID, func() bool {
			stored, _ := r.state.View().RunByID(run.ID)
			return stored.State.Final()
		})
	}

	const shortDigest = 8
	r.secrets = map[string]string{r.state.View().Revision().FilesDigest[:shortDigest]: "the files' digest"}
	r.state.View().Runs(0, func(run *model.Run) bool {
		r.secrets[run.Digest.String()[:shortDigest]] = "the digest of " + run.Job
		return true
	})
	for kind := range strings.FieldsSeq("Env Warning Heartbeat Typo Output Command ExecEnv") {
		r.secrets["MarkerIn"+kind] = kind
	}
	return r
}

// send returns the answer to a request. Without a role, it comes from root.
func (r *secretsRig) send(role, request, body string) string {
	ctx, cancel := context.WithCancel(r.t.Context())
	defer cancel()
	method, path, _ := strings.Cut(request, " ")
	req := httptest.NewRequestWithContext(ctx, method, path, strings.NewReader(body))
	req.Header.Set("Content-Type", "application/json")
	origin := server.OriginSocket
	if role != "" {
		origin = server.OriginNetwork
		req.Header.Set("Authorization", "Bearer "+r.tokens[role])
	}
	resp := streamRecorder{httptest.NewRecorder(), cancel}
	r.api.Handler(origin).ServeHTTP(resp, req)
	return fmt.Sprint(resp.Body, "\n", resp.Header(), "\nstatus ", resp.Code)
}

// streamRecorder ends a stream after its first batch.
type streamRecorder struct {
	*httptest.ResponseRecorder
	end func()
}

func (r streamRecorder) Flush() {
	if r.Body.Len() > 0 {
		r.end()
	}
}

func (r *secretsRig) decode(answer string, value any) {
	r.t.Helper()
	if err := json.NewDecoder(strings.NewReader(answer)).Decode(value); err != nil {
		r.t.Fatalf("%v in %s", err, answer)
	}
}

// listReads returns each GET route of the server and of expectedRights, for each job, run and way of asking.
func (r *secretsRig) listReads() (requests []string) {
	var description struct{ Paths map[string]map[string]any }
	r.decode(r.send("", "GET /api/v1/openapi.json", ""), &description)
	var routes []string
	for path, operations := range description.Paths {
		if operations["get"] != nil && path != "/api/v1/snapshot" {
			routes = append(routes, "GET "+path)
		}
	}
	for _, test := range expectedRights { // TestEveryRouteHasExpectedRights keeps the pages in it complete
		if strings.HasPrefix(test.route, "GET ") && !strings.Contains(test.route, "/api/v1/") {
			routes = append(routes, test.route)
		}
	}

	for _, route := range routes {
		for _, run := range r.runs {
			for _, job := range []string{"j", "k", "exec"} {
				request := strings.NewReplacer("{$}", "", "{job}", job, "{job...}", job, "{run}", run,
					"{machine}", "local-1", "{scope}/{name}", "machine/local-1", "{scope}", "all").Replace(route)
				for _, query := range []string{
					"", "?q=Marker", "?find=Marker&machine=local-1", "?since=0&follow=false", "?format=raw",
					"?job=exec", "?out=1%0A" + run + "%0Alocal-1%0A0%0A",
				} {
					requests = append(requests, request+query)
				}
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(requests)))
}

// readWebSocket returns what the Python program's UI gets until it has the job's output.
func (r *secretsRig) readWebSocket(role string) (text string) {
	ctx, cancel := context.WithTimeout(r.t.Context(), 10*time.Minute)
	defer cancel()
	conn, _, err := websocket.Dial(ctx, "ws://"+r.listenAddrs.API[0]+"/ws",
		&websocket.DialOptions{HTTPHeader: http.Header{"Authorization": {"Bearer " + r.tokens[role]}}})
	if err != nil {
		r.t.Fatal(err)
	}
	defer conn.CloseNow()
	for _, job := range []string{"exec", "j"} {
		if err := conn.Write(ctx, websocket.MessageText, []byte(`{"subscribe": "`+job+`"}`)); err != nil {
			r.t.Fatal(err)
		}
	}
	for !strings.Contains(text, `PublicOutput\n`) {
		_, message, err := conn.Read(ctx)
		if err != nil {
			r.t.Fatalf("%v after %s", err, text)
		}
		text += string(message)
	}
	return text
}

func TestOnlyAdminReadsSecrets(t *testing.T) {
	r := newSecretsRig(t)
	seen := map[string]string{} // by role
	read := func(role, request, answer string) {
		seen[role] += answer
		if strings.Contains(answer, "\nstatus 5") {
			t.Errorf("%s fails for the %s: %.300s", request, role, answer)
		}
		for secret, kind := range r.secrets {
			isAllowed := role == "admin" || (role == "operator" && kind == "Heartbeat")
			if strings.Contains(answer, secret) && !isAllowed {
				t.Errorf("%s shows %s to the %s", request, kind, role)
			}
		}
	}

	for _, role := range []string{"admin", "operator", "viewer"} {
		read(role, "/ws", r.readWebSocket(role))
		read(role, "a start", r.send(role, "POST /api/v1/jobs/j/runs", `{"parameters": {"SIZE": "1"}}`))
	}
	for _, request := range r.listReads() {
		for _, role := range []string{"admin", "operator", "viewer"} { // the admin fills the caches
			read(role, request, r.send(role, request, ""))
		}
	}

	for secret, kind := range r.secrets {
		if !strings.Contains(seen["admin"], secret) && kind != "ExecEnv" { // no route has that one
			t.Errorf("no route shows %s to the admin", kind)
		}
	}
	for _, public := range []string{"PASSWORD", "PublicDefault", "PublicOutput", "a.yaml:4"} {
		if !strings.Contains(seen["viewer"], public) {
			t.Errorf("no route shows %s to the viewer", public)
		}
	}
}

func TestSearchOfOthersConfirmsNoSecret(t *testing.T) {
	r := newSecretsRig(t)
	execRun := r.runs[slices.IndexFunc(r.runs, func(id string) bool { return strings.HasPrefix(id, "exec") })]
	for _, route := range []string{"search", "messages", "runs/" + execRun + "/groups"} {
		for role, wantsMatch := range map[string]bool{"admin": true, "operator": false} {
			answer := r.send(role, "GET /api/v1/"+route+"?q=InOutput", "")
			if regexp.MustCompile(`"machines?":\[?"local-1"`).MatchString(answer) != wantsMatch {
				t.Errorf("%s as %s: %s", route, role, answer)
			}
		}
	}
}

func TestPreviewOfOthersConfirmsNoValueInEnv(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		a := tc.leader()
		// A job in the Python Saltpeter's format may have misread text. That is an error only once it changes.
		const text = "k: {sec: 0, min: 0, hour: 0, dom: 1, mon: 1, dow: '*', year: 2099, targets: m1, command: id,\n" +
			"  env: {%s: %s, LIST: [%[2]s]}, heartbeat_url: 'http://127.0.0.1:1/%[2]s'}"
		mustPush(tc.t, a, pushOfSettings(a, fmt.Sprintf(text, "PASSWORD", "right")))
		preview := func(name, guess string, isRestricted bool) api.ConfigPushed {
			push := pushOfSettings(a, fmt.Sprintf(text, name, guess))
			push.DryRun, push.Restricted = true, isRestricted
			got, err := a.apiBackend.PushConfig(tc.t.Context(), model.Actor{}, push)
			if err != nil {
				t.Fatal(err)
			}
			return got
		}

		right, wrong := preview("PASSWORD", "right", true), preview("PASSWORD", "wrong", true)

		isUnchanged := right.Valid && right.Changes.Empty()
		if !reflect.DeepEqual(right, wrong) || !isUnchanged || len(right.PartlyCompared) != 2 {
			t.Errorf("previews = %+v and %+v, want equal ones that are partly compared", right, wrong)
		}
		if got := preview("RENAMED", "right", true); !slices.Equal(slices.Collect(maps.Keys(got.Keys)), []string{"k"}) {
			t.Errorf("the preview of a new name = %+v, want a change of k", got)
		}
		if got := preview("PASSWORD", "wrong", false); got.Valid {
			t.Errorf("an admin's preview = %+v, want an error about the changed list", got)
		}
	})
}

func TestPreviewQuotesListsOfMaintenance(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		a := tc.leader()
		push := pushOfSettings(a, "saltpeter_maintenance:\n  groups: [resting]")
		push.DryRun = true

		got, err := a.apiBackend.PushConfig(tc.t.Context(), model.Actor{}, push)

		if shown := fmt.Sprintf("%#v", got.Problems); err != nil || !strings.Contains(shown, "groups: [resting]") {
			t.Errorf("problems = %s (%v), want one that quotes the line", shown, err)
		}
	})
}

func TestPreviewQuotesNoCommandOrVariable(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		a := tc.leader()
		for _, text := range []string{
			"k: {schedule: often, targets: m1, command: 'login Marker'}",
			"k: {schedule: never, targets: m1, command: id, env: {A: Marker}, timout: 5}",
			"k:\n  schedule: never\n  targets: m1\n  comand: login Marker",
			"k:\n  schedule: never\n  targets: m1\n  command: id\n  environment: A=Marker",
			"k:\n  schedule: never\n  targets: m1\n  command: login a: Marker",
			"k:\n  schedule: never\n  targets: m1\n  command: login\n    Marker: 1",
			"k:\n  schedule: never\n  targets: m1\n  command: login Marker | grep x | gzip > y",
			"k:\n  schedule: never\n  targets: m1\n  command: id\n  env:\n    - A=Marker",
			"k:\n  schedule: never\n  targets: m1\n  command: id\n  env:\n    A: *Marker",
			"k:\n  schedule: never\n  targets: m1\n  command: id\n  env:\n    A: !Marker",
			"k:\n  schedule: never\n  targets: m1\n  command: id\n  env:\n    A: 'Marker",
			"k:\n  schedule: never\n  targets: m1\n  command: id\n  env:\n    A=Marker",
			"k:\n  schedule: never\n  targets: m1\n  command: id\n  env:\n    A: x\n    B:Marker",
			"k:\n  schedule: never\n  targets: m1\n  command: id\n  env:\n    A: {Marker",
		} {
			push := pushOfSettings(a, text)
			push.DryRun = true

			got, err := a.apiBackend.PushConfig(tc.t.Context(), model.Actor{}, push)

			if shown := fmt.Sprintf("%#v", got.Problems); err != nil || len(got.Problems) == 0 ||
				strings.Contains(shown, "Marker") {
				t.Errorf("%s\nhas the problems %s (%v), want some without the marker", text, shown, err)
			}
		}
	})
}
