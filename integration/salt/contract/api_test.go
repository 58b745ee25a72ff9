//go:build system

package contract

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/salt/saltrig"
	"github.com/syscollective/saltpeter/saltclient"
	"github.com/syscollective/saltpeter/saltclient/salttest"
)

// newAPIClient returns a salt-api client for the rig's first master.
func newAPIClient(t *testing.T, rig *saltrig.Rig) *saltclient.API {
	t.Helper()
	credentials := rig.Credentials[0]
	client := saltclient.NewAPI(saltclient.APIOptions{
		URL:      rig.Masters[0].API,
		EAuth:    credentials.EAuth,
		User:     credentials.Username,
		Password: func() (string, error) { return credentials.Password, nil },
		Timeout:  80 * time.Second, // the contract suite's longest timeout
	})
	t.Cleanup(client.Close)
	return client
}

func TestAPIContract(t *testing.T) {
	t.Parallel()
	rig := saltrig.Start(t, saltrig.Options{Minions: 5, IDs: []string{unusualMinionID}, API: true})
	if err := rig.Stop("mn05"); err != nil {
		t.Fatal(err)
	}
	client := newAPIClient(t, rig)
	salttest.RunContract(t, func(t *testing.T, check func(*testing.T, *salttest.Subject)) {
		check(t, newSubject(rig, client))
	})
}
