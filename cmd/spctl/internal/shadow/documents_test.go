package shadow

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestReadDocuments(t *testing.T) {
	var requests []string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		requests = append(requests, r.Method+" "+r.URL.Path)
		response := `{"_scroll_id":"2","hits":{"hits":[]}}`
		switch {
		case strings.Contains(r.URL.Path, "refuse"):
			w.WriteHeader(http.StatusForbidden)
		case len(requests) == 1:
			response = `{"_scroll_id":"1","hits":{"hits":[
				{"_source":{"job_name":"j","job_instance":"j_2",` +
				`"@timestamp":"2026-12-22T12:01:00.051234+00:00","msg_type":"start"}},
				{"_source":{"job_name":"j","job_instance":"j_1",` +
				`"@timestamp":"2026-12-22T12:00:00.051234+00:00","msg_type":"start"}}]}}`
		case len(requests) == 2 && strings.Contains(string(body), `"scroll_id":"1"`):
			response = `{"_scroll_id":"2","hits":{"hits":[{"_source":{"job_name":"j","job_instance":"j_1",` +
				`"@timestamp":"2026-12-22T12:00:01+00:00","msg_type":"machine_start"}}]}}`
		}
		_, _ = io.WriteString(w, response)
	}))
	defer server.Close()
	records, err := ReadFromSearchServer(t.Context(), SearchServer{
		Address: server.URL, Index: "old", Client: server.Client(),
	},
		noon.Add(-time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	if got := records.Jobs["j"]; len(got) != 3 || got[0].Run != "j_1" || got[1].Kind != Launched ||
		got[2].Kind != Started {
		t.Errorf("entries = %+v, want three, starting with j_1, then Launched and Started", got)
	}
	const wantRequests = "POST /old-*/_search, POST /_search/scroll, POST /_search/scroll, DELETE /_search/scroll"
	if got := strings.Join(requests, ", "); got != wantRequests {
		t.Error(got)
	}
	_, err = ReadFromSearchServer(t.Context(), SearchServer{
		Address: strings.Replace(server.URL, "://", "://user:secret@", 1), Index: "refuse", Client: server.Client(),
	}, noon)
	if err == nil || !strings.Contains(err.Error(), "HTTP 403") || strings.Contains(err.Error(), "secret") {
		t.Error(err)
	}
}
