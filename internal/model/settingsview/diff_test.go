package settingsview

import (
	"slices"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func TestDiffNamesSettingThatAnOlderVersionIgnored(t *testing.T) {
	before := model.Settings{AsWritten: []byte(`{"public_url": "https://example.org", "debug": false}`)}
	after := before
	after.PublicURL = "https://example.org"

	got := Diff(&before, &after)

	want := []model.SettingChange{{Type: "setting", Name: "public_url", Kind: "changed"}}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
