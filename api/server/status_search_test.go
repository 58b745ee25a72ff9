package server_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
)

// The status reports a problem for a search server that is configured but receives nothing because a node is too old.
func TestStatusReportsBlockedSearchServer(t *testing.T) {
	n := apitest.New()
	n.Configure(func(s *model.Settings) { s.Elasticsearch, s.Opensearch = "http://es", "http://os" })
	n.SetReaders(model.FeedReader{Name: model.ReaderOpensearch, Next: 1})
	resp := doRequest(newServer(t, n).Handler(server.OriginNetwork), http.MethodGet, "/api/v1/status", "")
	text := string(mustReadBody(t, resp))
	if !strings.Contains(text, `"problem":"every node has to be upgraded first"`) ||
		strings.Count(text, `"problem":`) != 1 {
		t.Error(text)
	}
}
