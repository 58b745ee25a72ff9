package server_test

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/test/vnet"
)

func TestPreviewWaitsBrieflyForStalledUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, tokens := newNodeWithTokens(t)
		host := vnet.New(1).Host("node")
		ln, err := host.Listen(80)
		if err != nil {
			t.Fatal(err)
		}
		handler := newServer(t, n).Handler(server.OriginNetwork)
		srv := &http.Server{Handler: handler, ReadTimeout: time.Minute}
		go func() { _ = srv.Serve(ln) }()
		defer time.Sleep(time.Second) // net/http lingers on a connection whose request it hasn't read to the end
		defer srv.Close()
		stalled, err := host.Dial(t.Context(), "node:80")
		if err != nil {
			t.Fatal(err)
		}
		defer stalled.Close()
		auth := "Authorization: Bearer " + tokens["viewer"]
		fmt.Fprintf(stalled, "PUT /api/v1/config HTTP/1.1\r\nHost: node\r\n%s\r\nContent-Length: 99\r\n\r\n{", auth)
		time.Sleep(time.Second)
		began := time.Now()

		resp := doRequest(handler, "PUT", "/api/v1/config", `{"files":[],"dry_run":true}`, auth)

		body := mustReadBody(t, resp)
		if waited := time.Since(began); resp.StatusCode != http.StatusOK || waited == 0 || waited > 10*time.Second {
			t.Errorf("got %s after %s, want a preview once the first upload has timed out", body, waited)
		}
	})
}
