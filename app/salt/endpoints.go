package salt

import (
	"sync"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/app/internal/secret"
	"github.com/syscollective/saltpeter/saltclient"
)

// endpoints keeps the connections to salt-api, each with its session, as long as its entry in the settings stays the same.
type endpoints struct {
	mu   sync.Mutex // guards open
	open map[saltpeter.SaltAPI]*saltclient.API
}

// masters gives the connections of the active entries, in their order, and closes those of others.
func (e *endpoints) masters(set []saltpeter.SaltAPI) []saltclient.Master {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := make(map[saltpeter.SaltAPI]*saltclient.API, len(set))
	out := make([]saltclient.Master, len(set))
	for i, s := range set {
		conn := e.open[s]
		if conn == nil {
			conn = saltclient.NewAPI(saltclient.APIOptions{
				URL: s.URL, EAuth: s.EAuth, User: s.User, CAFile: s.CAFile, Insecure: s.Insecure,
				Password: func() (string, error) { return secret.Read("password", s.PasswordFile, s.PasswordEnv) },
			})
		}
		now[s], out[i] = conn, conn
	}
	for s, conn := range e.open {
		if now[s] == nil {
			conn.Close()
		}
	}
	e.open = now
	return out
}
