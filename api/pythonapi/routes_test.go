package pythonapi_test

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/await"
)

func mustRequest(t *testing.T, method, url, body string) (code int, text string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(got)
}

func TestConfigMasksCredentialsInURLs(t *testing.T) {
	for written, want := range map[string]string{
		`{"other":"https://hunter2@a/x"}`:                           `"https://***@a/x"`,
		`{"other":"https://u:hunter2,b@a"}`:                         `"https://u:***@a"`,
		`{"other":"ops@example.org"}`:                               `"ops@example.org"`,
		`{"opensearch":"https://hunter2:@a"}`:                       `"https://***@a"`,
		`{"opensearch":["u:hunter2@a:9200","b:9200"]}`:              `"u:***@a:9200"`,
		`{"elasticsearch":"http://u:hunter2@a,http://u:hunter2@b"}`: `"http://u:***@a,http://u:***@b"`,
		`{"elasticsearch":"http://a:9200, http://u:hunter2@b"}`:     `"http://a:9200,http://u:***@b"`,
	} {
		n := apitest.New()
		n.Configure(func(s *model.Settings) { s.AsWritten = []byte(written) })
		_, text := mustRequest(t, http.MethodGet, startServer(t, n)+"/config", "")
		if !strings.Contains(text, want) || strings.Contains(text, "hunter2") {
			t.Errorf("%s: response = %s, want %s and no secret", written, text, want)
		}
	}
}

func TestConfigMasksSecrets(t *testing.T) {
	n := apitest.New()
	n.AddJob("backup", func(s *model.JobStatus) {
		s.Job.AsWritten = json.RawMessage(
			`{"command":"x","schedule":"0 2 * * *","env":{"PASSWORD":"hunter2"},"targets":"*","note":5}`)
	})
	n.Configure(func(s *model.Settings) {
		s.AsWritten = []byte(
			`{"elasticsearch":["http://es:hunter2@10.0.0.1:9200"],"api_password":"hunter2","password_file":"/etc/pw"}`)
	})
	n.AddWindow(model.Window{Scope: model.ScopeMachine, Name: "db-1", FromMillis: 1})
	code, text := mustRequest(t, http.MethodGet, startServer(t, n)+"/config", "")
	if code != http.StatusOK || strings.Contains(text, "hunter2") {
		t.Fatalf("response = %d %s, want 200 without the password", code, text)
	}
	var got struct {
		Crons       map[string]map[string]any
		Maintenance struct{ Machines []string }
		Config      map[string]any `json:"saltpeter_config"`
	}
	if err := json.Unmarshal([]byte(text), &got); err != nil {
		t.Fatal(err)
	}
	job := got.Crons["backup"]
	for key, want := range map[string]any{
		"command": "true", "group": "main", "min": "0", "sec": "0", "year": "*", "utc": false, "note": 5.0,
	} {
		if job[key] != want {
			t.Errorf("%s: %v, want %v", key, job[key], want)
		}
	}
	if got.Config["password_file"] != "/etc/pw" || len(got.Maintenance.Machines) != 1 {
		t.Errorf("response = %+v, want password_file /etc/pw and 1 machine in maintenance", got)
	}
}

func TestRoutesUseLegacyFormat(t *testing.T) {
	n := apitest.New()
	n.AddJob("backup", nil)
	url := startServer(t, n)
	if code, text := mustRequest(t, http.MethodGet, url+"/running", ""); code != http.StatusOK || text != "{}\n" {
		t.Errorf("GET /running with no runs = %d %s, want 200 {}", code, text)
	}
	r := n.AddRun("backup", n.Now(), "web-1", "web-2")
	n.AppendOutput(r.Num, 0, []byte("hello"))
	for _, tc := range []struct {
		method, path, body string
		code               int
		want               string
	}{
		{http.MethodGet, "/version", "", 200, `{"last_build":"2026-11-23","version":"1.2.3"}`},
		{http.MethodGet, "/running", "", 200,
			`{"` + r.ID + `":{"started":"2026-11-23T07:05:00.003000+00:00","name":"backup",` +
				`"machines":["web-1","web-2"],"stop_signal":false}}`},
		{http.MethodGet, "/timeline", "", 200, `{}`},
		{http.MethodGet, "/status", "", 200, `"ret":"hello"`},
		{http.MethodPost, "/kill", `{"job": "nobody"}`, 404, `"status":"error"`},
		{http.MethodPost, "/kill", `{`, 400, `"status":"error"`},
		{http.MethodGet, "/kill", "", 400, `POST`},
		{http.MethodPost, "/kill", `{"job": "backup"}`, 200,
			`{"message":"Kill signal sent to job: backup","status":"ok"}`},
		{http.MethodOptions, "/running", "", 204, ""},
	} {
		code, text := mustRequest(t, tc.method, url+tc.path, tc.body)
		if code != tc.code || !strings.Contains(text, tc.want) {
			t.Errorf("%s %s: unexpected response %d %s", tc.method, tc.path, code, text)
		}
	}
}

func TestTimelineRedirectsBrowsersToPage(t *testing.T) {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, startServer(t, apitest.New())+"/timeline", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Accept", "text/html,application/xhtml+xml")
	c := http.Client{
		Timeout:       await.Limit,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	resp, err := c.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if resp.Header.Get("Location") != "/ui/timeline" {
		t.Errorf("response = %v, want a redirect to /ui/timeline", resp)
	}
}
