package config

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

const resourceHint = "write how many commands may use it at once: 4, or 1 per machine"

// readResources reads the "resources" setting, which defines each shared resource and how many commands may use it at
// once.
func (r settingsReader) readResources() {
	f, ok := r.lookUpKey("resources")
	if !ok {
		return
	}
	if f.val.kind != kindMap {
		r.reportWrongValue(f, "a mapping", "write resources: {oracle: 4, disk: 1 per machine}")
		return
	}

	r.settings.Resources = make(map[string]model.Resource, len(f.val.fields))
	for _, entry := range f.val.fields {
		path := r.keyPath("resources." + entry.name)
		if entry.name != model.AllJobsResource && !namePattern.MatchString(entry.name) {
			r.errorf(entry.key.pos(), path, "write letters, digits, - and _; or '*' for all jobs",
				"%s is not a valid resource name", replaceUnprintable(entry.name))
			continue
		}

		// The value is a number, such as "4" or "1 per machine".
		singleSpaced := strings.Join(strings.Fields(entry.val.text), " ")
		number, perMachine := strings.CutSuffix(singleSpaced, " per machine")
		slots, err := strconv.Atoi(number)
		if err != nil || slots < 1 || slots > maxMachines {
			r.errorf(entry.pos(), path, resourceHint, "is %s", entry.val.describe())
			continue
		}
		r.settings.Resources[entry.name] = model.Resource{Slots: slots, PerMachine: perMachine}
	}
}

// readUsedResources reads the "uses" key, which lists the shared resources that the job needs.
func (r jobReader) readUsedResources(s *settingsWithJobDefaults) {
	for _, name := range r.readStrings("uses", allowScalar) {
		_, isDefined := s.Resources[name]
		// Every job uses AllJobsResource anyway, so it must not be listed.
		if isDefined && name != model.AllJobsResource {
			r.job.Uses = append(r.job.Uses, name)
			continue
		}

		f, _ := r.lookUpKey("uses")
		hint := cmp.Or(didYouMeanIfFewNames(r.diagnosticReport, name, s.Resources),
			"write in "+configKey+": resources: {"+name+": 1}")
		r.reportError(f, hint, "there is no resource %s", replaceUnprintable(name))
	}
	slices.Sort(r.job.Uses)
}
