package search

import (
	"net/http"
	"strings"
	"testing"
)

func TestSendBulkLimitsResponseSize(t *testing.T) {
	for want, response := range map[string]struct{ status, size int }{
		"too large (limit 32 MiB)": {http.StatusOK, maxResponseBytes + 1},
		"does not match":           {http.StatusOK, 1 << 20},
		"returned HTTP 502: x x":   {http.StatusBadGateway, 1 << 20},
	} {
		fake := &fakeServer{intercept: func(string, int) (int, string) {
			return response.status, strings.Repeat("x\n", (response.size+1)/2)
		}}
		s := &Server{
			Addresses: []string{"http://search"}, Client: &http.Client{Transport: fake},
			Authorize: func(*http.Request) error { return nil },
		}
		_, err := s.sendBulk(t.Context(), []*bulkItem{{encoded: []byte("{}\n")}})
		if err == nil || len(err.Error()) > 400 || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q in a short error, got %.500v", want, err)
		}
	}
}
