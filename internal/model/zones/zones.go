// Package zones provides the time zone database that is embedded in the binary. Hosts may have different databases, and
// using those could make two nodes disagree about when a job is due. The package starts no goroutines.
//
// The data is Go's own copy of the IANA database (lib/time/zoneinfo.zip). `make zones` updates it from the Go toolchain
// in use.
package zones

import (
	"archive/zip"
	_ "embed"
	"fmt"
	"io/fs"
	"strings"
	"sync"
	"time"
)

//go:embed zoneinfo.zip
var zoneinfoZip string

//go:embed version
var version string

// Version returns the version of the IANA database, such as 2025c.
func Version() string { return strings.TrimSpace(version) }

var openArchive = sync.OnceValues(func() (*zip.Reader, error) {
	return zip.NewReader(strings.NewReader(zoneinfoZip), int64(len(zoneinfoZip)))
})

// locationCache holds the time zones that have been loaded, by name.
var locationCache sync.Map

// Load returns the time zone with the given IANA name. "" and "UTC" return time.UTC. Unlike time.LoadLocation, it does
// not accept "Local".
func Load(name string) (*time.Location, error) {
	if name == "" || name == "UTC" {
		return time.UTC, nil
	}
	if loc, found := locationCache.Load(name); found {
		return loc.(*time.Location), nil
	}

	archive, err := openArchive()
	if err != nil {
		return nil, fmt.Errorf("read time zones: %w", err)
	}
	rules, err := fs.ReadFile(archive, name)
	if err != nil {
		return nil, fmt.Errorf("unknown time zone %s", name)
	}
	loc, err := time.LoadLocationFromTZData(name, rules)
	if err == nil {
		locationCache.Store(name, loc)
	}
	return loc, err
}
