package wsgateway

import (
	"crypto/tls"
	"testing"
	"testing/synctest"
	"time"
)

func TestReachIgnoresPortChecks(t *testing.T) {
	tests := []struct {
		name     string
		sent     string
		wantIdle time.Duration
	}{
		{"port check", "", time.Minute},
		{"HTTP check", "G", time.Minute},
		{"wrapper that found a faster node", "\x16", 0},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			runInBubble(t, func(t *testing.T) {
				gw := startGateway(t, nil, func(cfg *Config) { cfg.TLS = new(tls.Config) })
				time.Sleep(time.Minute)

				conn, err := gw.ln.dial(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				if _, err := conn.Write([]byte(test.sent)); err != nil {
					t.Fatal(err)
				}
				conn.Close()
				synctest.Wait()

				if idle, _ := gw.gateway.Reach(); idle != test.wantIdle {
					t.Errorf("idle for %s, want %s", idle, test.wantIdle)
				}
			})
		})
	}
}
