package server_test

import (
	"encoding/json"
	"testing"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestStatusIgnoresPauseOfRemovedJob(t *testing.T) {
	n := apitest.New()
	n.AddJob("kept", nil)
	for _, job := range []string{"kept", "removed"} {
		n.AddWindow(model.Window{Scope: model.ScopeJob, Name: job, Pause: true, FromMillis: 1})
	}
	resp := doRequest(newServer(t, n).Handler(server.OriginSocket), "GET", "/api/v1/status", "")
	var status api.Status
	if err := json.NewDecoder(resp.Body).Decode(&status); err != nil || status.Jobs.Paused != 1 {
		t.Errorf("got %+v, %v; want one paused job", status.Jobs, err)
	}
}
