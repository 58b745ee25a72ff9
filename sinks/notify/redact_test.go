package notify

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestWebhookErrorHidesEchoedSecrets(t *testing.T) {
	for _, status := range []int{http.StatusOK, http.StatusNotFound} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(status)
			escaped := strings.ReplaceAll(r.URL.Path, "/", `\/`)
			fmt.Fprintf(w, `{"ok": false, "error": "Cannot POST %s %s %s"}`,
				r.RequestURI, escaped, r.Header.Get("Authorization"))
		}))
		err := newTestWebhook(s.URL+"/hooks/hunter2hunter2?key=hunter3").Send(t.Context(), &Message{})
		s.Close()
		if err == nil || strings.Contains(err.Error(), "hunter") || !strings.Contains(err.Error(), "Cannot POST ***") {
			t.Errorf("status %d: err = %v, want the echoed secret masked", status, err)
		}
	}
}

func TestRedactEchoHidesEncodedCredentials(t *testing.T) {
	req := httptest.NewRequest(http.MethodPost, "http://u:hunter@host/", nil)
	req.Header.Set("Authorization", "Bearer ab/cd")
	if got := redactRequestSecrets(req, `Basic dTpodW50ZXI= Bearer ab\/cd a/b`); got != "Basic *** Bearer *** a/b" {
		t.Errorf("redacted text = %q, want both credentials masked and the rest unchanged", got)
	}
}

func TestMalformedResponseHidesEchoedPath(t *testing.T) {
	req := httptest.NewRequest(http.MethodPost, "http://host/hunter", nil)
	err := redactTransportError(req, errors.New(`malformed HTTP status code "/hunter"`))
	if strings.Contains(err.Error(), "hunter") {
		t.Errorf("the error contains the secret path: %v", err)
	}
}
