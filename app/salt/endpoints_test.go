package salt

import (
	"testing"

	"github.com/syscollective/saltpeter"
)

// A connection is reused until its entry changes, and connections are returned in the order of the settings.
func TestEndpointPoolReusesConnections(t *testing.T) {
	var pool saltAPIPool
	one, two := saltpeter.SaltAPI{URL: "http://a", User: "x"}, saltpeter.SaltAPI{URL: "http://b"}
	first := pool.syncConnections([]saltpeter.SaltAPI{one, two})
	second := pool.syncConnections([]saltpeter.SaltAPI{two, one})
	if first[0] != second[1] || first[1] != second[0] || first[0].Name() != "http://a" {
		t.Error("connections were not reused after reordering the endpoints")
	}
	one.User = "y"
	if changed := pool.syncConnections([]saltpeter.SaltAPI{one}); changed[0] == first[0] || len(pool.conns) != 1 {
		t.Error("the old connections were not dropped after the endpoint changed")
	}
}
