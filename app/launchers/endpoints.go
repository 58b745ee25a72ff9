package launchers

import (
	"sync"

	"github.com/syscollective/saltpeter/app/internal/secret"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/saltclient"
)

// saltAPIPool caches connections to salt-api, Salt's HTTP interface. A connection keeps its login session until the
// settings for its endpoint change.
type saltAPIPool struct {
	mu    sync.Mutex // guards conns
	conns map[model.SaltAPI]*saltclient.API
}

// syncConnections returns a connection for each of the given salt-api endpoints, in the same order. It closes the
// connections to all other endpoints.
func (p *saltAPIPool) syncConnections(entries []model.SaltAPI) []saltclient.Master {
	p.mu.Lock()
	defer p.mu.Unlock()

	current := make(map[model.SaltAPI]*saltclient.API, len(entries))
	masters := make([]saltclient.Master, len(entries))
	for i, entry := range entries {
		conn := p.conns[entry]
		if conn == nil {
			conn = saltclient.NewAPI(saltclient.APIOptions{
				URL:      entry.URL,
				EAuth:    entry.EAuth,
				User:     entry.User,
				CAFile:   entry.CAFile,
				Insecure: entry.Insecure,
				Password: func() (string, error) {
					return secret.Read("password", entry.PasswordFile, entry.PasswordEnv)
				},
			})
		}
		current[entry] = conn
		masters[i] = conn
	}

	for entry, conn := range p.conns {
		if current[entry] == nil {
			conn.Close()
		}
	}
	p.conns = current
	return masters
}
