package client

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestErrorOfProxyDoesNotBlameTheAddress(t *testing.T) {
	for _, c := range []struct {
		status        int
		code          model.ErrorCode
		message, hint string
	}{
		{http.StatusRequestEntityTooLarge, model.CodeInternal, "a proxy at", "client_max_body_size"},
		{http.StatusTooManyRequests, model.CodeInternal, "a proxy at", "the proxy's limit"},
		{http.StatusBadGateway, model.CodeUnavailable, "a proxy at", "check the nodes"},
		{http.StatusServiceUnavailable, model.CodeUnavailable, "a proxy at", "check the nodes"},
		{http.StatusNotFound, model.CodeInternal, "does not look like", "is this the address"},
	} {
		t.Run(http.StatusText(c.status), func(t *testing.T) {
			response := httptest.NewRecorder()
			http.Error(response, "<html>", c.status)

			err := decodeError(Addr{URL: "https://saltpeter.example.org"}, response.Result())

			e, ok := errors.AsType[*model.Error](err)
			if !ok || e.Code != c.code || !strings.Contains(e.Message, c.message) || !strings.Contains(e.Hint, c.hint) {
				t.Errorf("got %#v, want %+v", err, c)
			}
		})
	}
}
