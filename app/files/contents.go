package files

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/config"
)

// contents tell by name what a configuration says: a short digest of each job, and of settings and maintenance under the names of their sections,
// which no job can have.
type contents map[string]string

const (
	settingsSection    = "saltpeter_config"
	maintenanceSection = "saltpeter_maintenance"
)

func contentsOf(jobs []saltpeter.JobDigest, set saltpeter.Settings, m saltpeter.FileMaintenance) (contents, error) {
	out := make(contents, len(jobs)+2)
	for _, j := range jobs {
		out[j.Name] = hex.EncodeToString(j.Digest[:8])
	}
	text, err := json.Marshal(set)
	read := saltpeter.DefaultSettings()
	if err == nil { // as it is read out of the replicated state
		err = json.Unmarshal(text, &read)
	}
	for section, v := range map[string]any{settingsSection: read, maintenanceSection: m} {
		if err != nil {
			break
		}
		if text, err = json.Marshal(v); err == nil {
			sum := sha256.Sum256(text)
			out[section] = hex.EncodeToString(sum[:8])
		}
	}
	if err != nil {
		return nil, fmt.Errorf("encode settings: %w", err)
	}
	return out, nil
}

// contentsOfRevision are those of what is active.
func contentsOfRevision(r *saltpeter.Revision) (contents, error) {
	return contentsOf(r.Jobs, r.Settings, r.Maintenance)
}

// contentsOfFiles are those of files without errors.
func contentsOfFiles(r *config.Result) (contents, error) {
	jobs := make([]saltpeter.JobDigest, len(r.Jobs))
	for i, j := range r.Jobs {
		enc, err := j.Encode()
		if err != nil {
			return nil, err
		}
		jobs[i] = saltpeter.JobDigest{Name: j.Name, Digest: saltpeter.DigestOf(enc)}
	}
	return contentsOf(jobs, r.Settings, r.Maintenance)
}

// changes tell what becomes of the active contents if others take their place, as far as the names count.
func changes(active, next contents, counts func(name string) bool) *api.ConfigChanges {
	out := &api.ConfigChanges{Added: []string{}, Changed: []string{}, Removed: []string{}}
	both := maps.Collect(maps.All(active))
	maps.Copy(both, next)
	for _, name := range slices.Sorted(maps.Keys(both)) {
		was, had := active[name]
		is, has := next[name]
		switch {
		case was == is || !counts(name):
		case name == settingsSection:
			out.Settings = true
		case name == maintenanceSection:
			out.Maintenance = true
		case !had:
			out.Added = append(out.Added, name)
		case !has:
			out.Removed = append(out.Removed, name)
		default:
			out.Changed = append(out.Changed, name)
		}
	}
	return out
}
