package notify

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestTeamsFailureWithStatus200(t *testing.T) {
	const failed = "Webhook message delivery failed with error: "
	const returned = "Microsoft Teams endpoint returned HTTP error "
	tests := []struct {
		name, body                     string
		wantErr, wantWait, wantShorter bool
	}{
		{"accepted", "1", false, false, false},
		{"echo of a message", `{"text": "` + failed + `"}`, false, false, false},
		{"rate limit", failed + returned + "429 with ContextId x", true, true, false},
		{"rate limit without prefix", returned + "429", true, true, false},
		{"too large", failed + returned + "413", true, false, true},
		{"removed channel", failed + returned + "404", true, false, false},
		{"no status", failed + "unknown", true, false, false},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			req := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "http://teams.example/hook", nil)

			err := checkResponse(req, &http.Response{StatusCode: http.StatusOK}, []byte(test.body))

			waits := requestedRetryDelay(err) > 0
			if (err != nil) != test.wantErr || waits != test.wantWait || isContentRejection(err) != test.wantShorter {
				t.Errorf("err = %#v, want %+v", err, test)
			}
		})
	}
}

func TestLarkRefusalWithStatus200(t *testing.T) {
	tests := []struct {
		body    string
		wantErr bool
	}{
		{`{"code": 19024, "msg": "Key Words Not Found"}`, true},
		{`{"code": 0, "msg": "success"}`, false},
		{`{"code": 200, "message": "success"}`, false},
		{`{"code": "invalid", "ok": false}`, true},
	}
	for _, test := range tests {
		t.Run(test.body, func(t *testing.T) {
			req := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "http://lark.example/hook", nil)

			err := checkResponse(req, &http.Response{StatusCode: http.StatusOK}, []byte(test.body))

			if (err != nil) != test.wantErr {
				t.Errorf("err = %v, want an error: %t", err, test.wantErr)
			}
		})
	}
}
