package saltclient

import (
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/test/await"
)

// Salt 3008 matches nothing for a list that contains an invalid minion ID, and so do both fakes.
func TestListWithInvalidIDMatchesTheOtherIDs(t *testing.T) {
	cases := []struct {
		name, minion string
		newMaster    func(*testing.T) Master
	}{
		{"bridge", "m1", func(t *testing.T) Master { return startBridgeWithFakeSalt(t, "") }},
		{"salt-api", "a", func(t *testing.T) Master { return newFakeSaltAPI(t).newClient(APIOptions{}) }},
	}
	for _, tc := range cases {
		t.Run(tc.name, func(t *testing.T) {
			master := tc.newMaster(t)
			ctx := await.Context(t)
			list := listExpr("web/1", tc.minion)

			matched, resolveErr := master.Resolve(ctx, list)
			recipients, publishErr := master.Publish(ctx, pingPublication(list))

			want := []string{tc.minion}
			if resolveErr != nil || !slices.Equal(matched.Minions, want) {
				t.Errorf("Resolve matched %q, %v, want %q", matched.Minions, resolveErr, want)
			}
			if !slices.Equal(matched.Missing, []string{"web/1"}) {
				t.Errorf("Resolve reports %q as missing, want web/1", matched.Missing)
			}
			if publishErr != nil || !slices.Equal(recipients, want) {
				t.Errorf("Publish = %q, %v, want %q", recipients, publishErr, want)
			}
		})
	}
}

func TestProbeNamesNoMinion(t *testing.T) {
	if got := noMinionTarget.textForSalt(); got == nil || len(got) > 0 {
		t.Errorf("Salt receives %#v, want an empty list that is not null", got)
	}
}

func TestIsValidMinionID(t *testing.T) {
	cases := []struct {
		name, id string
		want     bool
	}{
		{"special characters", "Büro 1,'x'$(y)", true},
		{"longest file name", strings.Repeat("x", 255), true},
		{"too long", strings.Repeat("ü", 128), false},
		{"empty", "", false},
		{"parent directory", "..", false},
		{"slash", "web/1", false},
		{"backslash", `web\1`, false},
		{"NUL", "web\x00", false},
	}
	for _, tc := range cases {
		t.Run(tc.name, func(t *testing.T) {
			if got := isValidMinionID(tc.id); got != tc.want {
				t.Errorf("isValidMinionID(%q) = %t, want %t", tc.id, got, tc.want)
			}
		})
	}
}
