// Package sample defines the demo's invented company: its machines, its jobs and the programs that the jobs call. These
// programs do no real work, and only compute their output. The sample history and the live runs use the same programs,
// so they agree. The package starts no goroutines.
package sample

import (
	"bytes"
	"embed"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"text/template"

	"github.com/syscollective/saltpeter/internal/model/zones"
)

//go:embed config/*.yaml
var configTemplates embed.FS

// HostSettings holds the values in the configuration that depend on the computer that runs the demo.
type HostSettings struct {
	Zone          string // IANA name of the schedules' time zone
	Wrapper       string // path of sp_wrapper
	WrapperLogDir string
	ProgramDir    string // directory of the simulated programs
	WebhookURL    string // receives the notifications
}

// WriteConfig writes the sample configuration files into dir.
func WriteConfig(dir string, host HostSettings) error {
	files, err := template.New("").Funcs(template.FuncMap{"quote": strconv.Quote}).ParseFS(configTemplates, "config/*")
	if err != nil {
		return fmt.Errorf("read the sample jobs: %w", err)
	}
	for _, file := range files.Templates() {
		var text bytes.Buffer
		if err := file.Execute(&text, host); err != nil {
			return fmt.Errorf("fill in the sample jobs: %w", err)
		}
		if err := os.WriteFile(filepath.Join(dir, file.Name()), text.Bytes(), 0o644); err != nil {
			return fmt.Errorf("write the sample jobs: %w", err)
		}
	}
	return nil
}

// LocalZone returns the IANA name of this computer's time zone, so that nightly jobs run in the user's night. It
// returns "UTC" if the zone has no such name.
func LocalZone() string {
	name, isSet := os.LookupEnv("TZ")
	name = strings.TrimPrefix(name, ":")
	if !isSet {
		name = "/etc/localtime"
	}

	// A path is usually a link to a file such as /usr/share/zoneinfo/Europe/Berlin, which ends in the zone's name.
	if filepath.IsAbs(name) {
		target, _ := filepath.EvalSymlinks(name) // an error leaves the name empty
		_, name, _ = strings.Cut(target, "/zoneinfo/")
	}

	if _, err := zones.Load(name); err != nil || name == "" || name == "Etc/UTC" {
		return "UTC"
	}
	return name
}
