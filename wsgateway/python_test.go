package wsgateway

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/coder/websocket"
)

// A wrapper of the Python Saltpeter connects without TLS and gets the responses that it needs to finish.
func TestPythonWrapperResponses(t *testing.T) {
	gw := startTLSGateway(t, newBenchLeader(0), nil)
	ws, _, err := websocket.Dial(t.Context(), "ws://"+gw.addr+"/any/path", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer ws.CloseNow()
	// A Python wrapper that stays connected must not block the gateway's shutdown.
	if _, _, err := websocket.Dial(t.Context(), "ws://"+gw.addr, nil); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct{ request, want string }{
		{`{"type":"connect","job_name":"backup","machine":"web-1"}`, `{"ack_type":"connect","type":"ack"}`},
		{`{"type":"start","pid":5}`, `{"ack_type":"start","type":"ack"}`},
		{`{"type":"output","seq":0,"data":"` + strings.Repeat(`\u0000`, 300_000) + `"}`,
			`{"ack_type":"output","seq":0,"type":"ack"}`},
		{`{"type":"heartbeat"}`, ""},
		{`nonsense`, ""},
		{`{"type":"sync_request","last_acked_seq":2,"next_seq":5}`, `{"last_seq":4,"type":"sync_response"}`},
		{`{"type":"sync_request","next_seq":0}`, `{"last_seq":0,"type":"sync_response"}`},
		{`{"type":"complete","retcode":0}`, `JOB_NOT_FOUND`},
	} {
		if err := ws.Write(t.Context(), websocket.MessageText, []byte(tc.request)); err != nil {
			t.Fatal(err)
		}
		if tc.want == "" {
			continue
		}
		_, got, err := ws.Read(t.Context())
		if err != nil || !json.Valid(got) || !strings.Contains(string(got), tc.want) {
			t.Errorf("request %.60s: response = %s, %v, want valid JSON with the case's text", tc.request, got, err)
		}
	}
}
