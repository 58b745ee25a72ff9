package zones

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"
)

// Load must return the embedded Europe/Zurich, even if the host's database has different rules under that name.
func TestLoadIgnoresHostDatabase(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "Europe"), 0o755); err != nil {
		t.Fatal(err)
	}
	archive, err := openArchive()
	if err != nil {
		t.Fatal(err)
	}
	f, err := archive.Open("Asia/Tokyo")
	if err != nil {
		t.Fatal(err)
	}
	rules := make([]byte, 4096)
	n, _ := f.Read(rules)
	if err := os.WriteFile(filepath.Join(dir, "Europe", "Zurich"), rules[:n], 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("ZONEINFO", dir)
	at := time.Date(2026, 7, 1, 12, 0, 0, 0, time.UTC)
	for source, want := range map[string]string{"the program's": "14:00 CEST", "the host's": "21:00 JST"} {
		loadZone := Load
		if source == "the host's" { // control case: proves that ZONEINFO has an effect
			loadZone = time.LoadLocation
		}
		loc, err := loadZone("Europe/Zurich")
		if err != nil {
			t.Fatal(err)
		}
		if got := at.In(loc).Format("15:04 MST"); got != want {
			t.Errorf("with %s zones, noon UTC in Zurich = %s, want %s", source, got, want)
		}
	}
}

func TestLoad(t *testing.T) {
	for _, name := range []string{"", "UTC"} {
		if loc, err := Load(name); err != nil || loc != time.UTC {
			t.Errorf("Load(%q) = %v, %v, want UTC", name, loc, err)
		}
	}
	for _, name := range []string{
		"Local", "Europe", "europe/zurich", "Europe/Zurich/", "../Europe/Zurich", "/etc/localtime", "Mars/Olympus",
	} {
		if loc, err := Load(name); err == nil {
			t.Errorf("Load(%q) = %v, want an error", name, loc)
		}
	}
	if !regexp.MustCompile(`^20\d\d[a-z]$`).MatchString(Version()) {
		t.Errorf("Version = %q, want a release name like 2025a", Version())
	}
}
