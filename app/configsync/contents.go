package configsync

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
)

// configDigests summarizes a configuration, so that it can be compared with another one. It maps each job's name to a
// short digest of the job's definition. Two more entries cover the settings and the maintenance windows.
type configDigests map[string]string

// These are the keys of the two entries in configDigests that are not jobs. No job can have these names.
const (
	settingsSection    = "saltpeter_config"
	maintenanceSection = "saltpeter_maintenance"
)

// shortDigestBytes is the length to which the SHA-256 digests in configDigests are truncated.
const shortDigestBytes = 8

// revisionDigests returns the digests of the jobs, settings and maintenance windows in a configuration revision.
func revisionDigests(r *model.Revision) (configDigests, error) {
	return computeConfigDigests(r.Jobs, r.Settings, r.Maintenance)
}

// fileDigests returns the digests of the jobs, settings and maintenance windows in parsed configuration files. The
// files must have no errors.
func fileDigests(r *config.Result) (configDigests, error) {
	jobs := make([]model.JobDigest, len(r.Jobs))
	for i, j := range r.Jobs {
		enc, err := j.Encode()
		if err != nil {
			return nil, err
		}
		jobs[i] = model.JobDigest{Name: j.Name, Digest: model.DigestOf(enc)}
	}
	return computeConfigDigests(jobs, r.Settings, r.Maintenance)
}

func computeConfigDigests(
	jobs []model.JobDigest, settings model.Settings, maintenance model.FileMaintenance,
) (configDigests, error) {
	out := make(configDigests, len(jobs)+2)
	for _, j := range jobs {
		out[j.Name] = hex.EncodeToString(j.Digest[:shortDigestBytes])
	}

	// Encode and decode the settings, as the replicated state does. Equal settings then get equal digests, whichever
	// source they come from.
	text, err := json.Marshal(settings)
	if err != nil {
		return nil, fmt.Errorf("encode settings: %w", err)
	}
	decoded := model.DefaultSettings()
	if err := json.Unmarshal(text, &decoded); err != nil {
		return nil, fmt.Errorf("encode settings: %w", err)
	}

	for section, value := range map[string]any{settingsSection: decoded, maintenanceSection: maintenance} {
		text, err := json.Marshal(value)
		if err != nil {
			return nil, fmt.Errorf("encode settings: %w", err)
		}
		sum := sha256.Sum256(text)
		out[section] = hex.EncodeToString(sum[:shortDigestBytes])
	}
	return out, nil
}

// diffDigests returns the changes from the configuration in oldDigests to the one in newDigests.
func diffDigests(oldDigests, newDigests configDigests) *api.ConfigChanges {
	return diffSelectedDigests(oldDigests, newDigests, func(string) bool { return true })
}

// diffSelectedDigests is like diffDigests, but compares only the jobs and sections for which include returns true.
func diffSelectedDigests(oldDigests, newDigests configDigests, include func(name string) bool) *api.ConfigChanges {
	out := &api.ConfigChanges{Added: []string{}, Changed: []string{}, Removed: []string{}}
	union := configDigests{}
	maps.Copy(union, oldDigests)
	maps.Copy(union, newDigests)
	for _, name := range slices.Sorted(maps.Keys(union)) {
		oldDigest, inOld := oldDigests[name]
		newDigest, inNew := newDigests[name]
		if oldDigest == newDigest || !include(name) {
			continue
		}
		switch {
		case name == settingsSection:
			out.Settings = true
		case name == maintenanceSection:
			out.Maintenance = true
		case !inOld:
			out.Added = append(out.Added, name)
		case !inNew:
			out.Removed = append(out.Removed, name)
		default:
			out.Changed = append(out.Changed, name)
		}
	}
	return out
}
