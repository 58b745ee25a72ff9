package search

import (
	"net/http"
	"strings"
	"testing"
)

func TestBulkLimitsAnswers(t *testing.T) {
	for want, answer := range map[string]struct{ status, size int }{
		"too large (limit 32 MiB)": {http.StatusOK, maxAnswer + 1},
		"does not match":           {http.StatusOK, 1 << 20},
		"answers 502: x x":         {http.StatusBadGateway, 1 << 20},
	} {
		fake := &fakeServer{trouble: func(string, int) (int, string) {
			return answer.status, strings.Repeat("x\n", (answer.size+1)/2)
		}}
		s := &Server{
			Addresses: []string{"http://search"}, Client: &http.Client{Transport: fake},
			Authorize: func(*http.Request) error { return nil },
		}
		_, err := s.bulk(t.Context(), []*item{{lines: []byte("{}\n")}})
		if err == nil || len(err.Error()) > 400 || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q in a short error, got %.500v", want, err)
		}
	}
}
