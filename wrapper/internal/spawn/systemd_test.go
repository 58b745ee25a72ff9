package spawn

import (
	"slices"
	"testing"

	"github.com/godbus/dbus/v5"

	"github.com/syscollective/saltpeter/internal/model"
)

// An OOM kill of one process must not stop the rest of the command. If systemd is too old for OOMPolicy, the unit must
// be created without it, but never without its limits. "make test-kernel" and "make test-production" use real systemd.
func TestScopeFallsBackOnOlderProperties(t *testing.T) {
	limits := cgroupProperties(model.Limits{model.LimitMemory: 1 << 20, model.LimitCPUs: 500})
	required := []string{"MemoryMax", "MemorySwapMax", "CPUQuotaPerSecUSec", "Description", "PIDs", "After"}
	want := [][]string{
		slices.Concat(required, []string{"CollectMode", "OOMPolicy"}),
		slices.Concat(required, []string{"CollectMode"}),
		required,
	}

	sets := scopePropertySets(7, limits)

	hasName := func(p unitProperty, name string) bool { return p.Name == name }
	hasNames := func(set []unitProperty, names []string) bool { return slices.EqualFunc(set, names, hasName) }
	if !slices.EqualFunc(sets, want, hasNames) {
		t.Errorf("properties = %v, want %v", sets, want)
	}
	if got := dbus.SignatureOf(sets[0]).String(); got != "a(sv)" {
		t.Errorf("the properties have the D-Bus type %s, want a(sv)", got)
	}
}
