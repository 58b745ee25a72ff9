package config

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter"
)

const resourceHint = "write how many commands may use it at once: 4, or 1 per machine"

// resources reads of what there is only so much.
func (r settingsReader) resources() {
	f, ok := r.get("resources")
	if !ok {
		return
	}
	if f.val.kind != kindMap {
		r.fail(f, "write resources: {oracle: 4, disk: 1 per machine}", "is %s, expected a mapping", f.val.described())
		return
	}
	r.s.Resources = make(map[string]saltpeter.Resource, len(f.val.fields))
	for _, one := range f.val.fields {
		path := r.inner("resources." + one.name)
		if one.name != saltpeter.EveryJob && !calendarName.MatchString(one.name) {
			r.errorf(one.key.at(), path, "write letters, digits, - and _; or '*' for all jobs", "%s is not a valid resource name", printable(one.name))
			continue
		}
		text, each := strings.CutSuffix(strings.Join(strings.Fields(one.val.text), " "), " per machine")
		most, err := strconv.Atoi(text)
		if err != nil || most < 1 || most > maxMachines {
			r.errorf(one.at(), path, resourceHint, "is %s", one.val.described())
			continue
		}
		r.s.Resources[one.name] = saltpeter.Resource{Most: most, Each: each}
	}
}

// uses reads which resources the job needs.
func (r jobReader) uses(s *settings) {
	for _, name := range r.texts("uses", true) {
		if _, ok := s.Resources[name]; ok && name != saltpeter.EveryJob {
			r.job.Uses = append(r.job.Uses, name)
			continue
		}
		f, _ := r.get("uses")
		hint := cmp.Or(didYouMeanInJob(r.report, name, s.Resources),
			"write in "+configKey+": resources: {"+name+": 1}")
		r.fail(f, hint, "there is no resource %s", printable(name))
	}
	slices.Sort(r.job.Uses)
}
