package server

import (
	"bytes"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestAddrLimitKey(t *testing.T) {
	for remote, want := range map[string]string{
		"10.0.0.1:99": "10.0.0.1", "[::ffff:10.0.0.1]:99": "10.0.0.1", "[2001:db8:1:2:3::4]:99": "2001:db8:1:2::/64",
		"[2001:db8:1:2:ffff::]:1": "2001:db8:1:2::/64", "[fe80::1%eth0]:1": "fe80::/64", "@": "@", "": "",
	} {
		if got := rateLimitKeyForAddr(remote); got != want {
			t.Errorf("%q: %q, want %q", remote, got, want)
		}
	}
}

func TestRejectionLogIsRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var text bytes.Buffer
		r := newRejectedRequestLogger(slog.New(slog.NewTextHandler(&text, nil)))
		c := &apiCall{r: httptest.NewRequest("GET", "/api/v1/jobs", nil)}
		for range 1000 {
			r.record(t.Context(), c, model.Errorf(model.CodeUnauthenticated, "no"))
		}
		if n := strings.Count(text.String(), "\n"); n != rejectionLogBurst {
			t.Errorf("%d lines, want %d", n, rejectionLogBurst)
		}
		time.Sleep(rejectionLogInterval)
		r.record(t.Context(), c, model.Errorf(model.CodeUnauthenticated, "no"))
		if want := fmt.Sprintf("not_logged=%d", 1000-rejectionLogBurst); !strings.Contains(text.String(), want) {
			t.Errorf("the log lacks %s", want)
		}
	})
}

func TestPeerIsAdmin(t *testing.T) {
	for _, test := range []struct {
		p     socketPeer
		group int
		want  bool
	}{
		{socketPeer{uid: 0}, 0, true},
		{socketPeer{uid: 4711}, 0, false},
		{socketPeer{uid: 4711, groups: []uint32{0}}, 0, false},
		{socketPeer{uid: 4711, groups: []uint32{7, 99}}, 99, true},
		{socketPeer{uid: 4711, groups: []uint32{7}}, 99,
			false},
	} {
		if got := test.p.isAdmin(test.group); got != test.want {
			t.Errorf("%+v: isAdmin = %t, want the opposite", test, got)
		}
	}
}
