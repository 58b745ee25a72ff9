package configsync

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
	"github.com/syscollective/saltpeter/internal/model/settingsview"
	"github.com/syscollective/saltpeter/internal/text/plain"
	"github.com/syscollective/saltpeter/internal/text/script"
)

// Previews end up in the logs of CI, which more people can read than the API. So they omit the values of keys that can
// hold a secret, and of unknown keys.

const (
	maxPreviewValueBytes = 2000
	previewedStarts      = 3
	maxPreviewedNewJobs  = 100 // spctl prints no more
)

var (
	commandKeys = []string{"command", "function", "reboot"}
	privateKeys = []string{
		"env", "secrets", "heartbeat_url", "public_url", "salt_api", "oidc",
		"elasticsearch", "elasticsearch_access", "opensearch", "opensearch_access",
	}
)

// withoutPrivateLines returns a copy of the problems that quote a line only if it certainly has no private value.
func withoutPrivateLines(problems []model.Diagnostic, showCommands bool) []model.Diagnostic {
	hiddenKeys := privateKeys
	if !showCommands {
		hiddenKeys = slices.Concat(privateKeys, commandKeys)
	}
	problems = slices.Clone(problems)
	for i, p := range problems {
		// A line may have several keys, or continue the value of an earlier one.
		_, key, _ := strings.CutLast(p.Path, ".")
		key, _, isListItem := strings.Cut(key, "[")
		isMaintenanceList := isListItem && strings.HasPrefix(p.Path, maintenanceSection+".")
		isKnownKey := config.IsJobKey(key) || config.IsSettingKey(key) || isMaintenanceList
		isShownCommand := showCommands && slices.Contains(commandKeys, key)
		isOwnLine := isShownCommand || strings.HasPrefix(strings.TrimSpace(p.Source), key+":")
		mentions := func(key string) bool {
			return strings.Contains(p.Path, "."+key) || strings.Contains(p.Source, key)
		}
		if !isKnownKey || !isOwnLine || slices.ContainsFunc(hiddenKeys, mentions) {
			problems[i].Source = ""
		}
	}
	return problems
}

// describeJobChange returns the values of a job's changed keys, and its next starts if its schedule has changed.
func describeJobChange(oldJob, newJob *model.Job, keys []string, showCommands bool) api.ChangeDetails {
	var before, after map[string]any
	_ = json.Unmarshal(oldJob.AsWritten, &before) // a job is always a mapping
	_ = json.Unmarshal(newJob.AsWritten, &after)
	keys = slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
		return !config.IsJobKey(key) || (slices.Contains(commandKeys, key) && !showCommands)
	})
	details := api.ChangeDetails{Values: changedValues(before, after, keys)}
	if oldJob.Schedule != newJob.Schedule {
		details.NextStarts = []api.Time{}
		for _, start := range cronexpr.CompileCached(&newJob.Schedule).Explain(time.Now(), previewedStarts).Next {
			details.NextStarts = append(details.NextStarts, api.TimeOf(start))
		}
	}
	return details
}

func describeSettingsChange(before, after *model.Settings, keys []string) api.ChangeDetails {
	keys = slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !config.IsSettingKey(key) })
	return api.ChangeDetails{Values: changedValues(settingsview.Masked(before), settingsview.Masked(after), keys)}
}

// changedValues returns those of the keys that are written differently, unless their values may be private.
func changedValues(before, after map[string]any, keys []string) (values []api.ChangedValue) {
	for _, key := range keys {
		oldText, newText := encodeValue(before[key]), encodeValue(after[key])
		looksPrivate := strings.Contains(oldText+newText, "://") || script.MayContainSecret(oldText+"\n"+newText)
		isPrivate := slices.Contains(privateKeys, key) || (looksPrivate && !slices.Contains(commandKeys, key))
		if !isPrivate && !reflect.DeepEqual(before[key], after[key]) {
			oldText, newText = shortenChange(oldText, newText)
			values = append(values, api.ChangedValue{Key: key, Old: oldText, New: newText})
		}
	}
	return values
}

// shortenChange fits the two versions of a value into maxPreviewValueBytes each. It omits what they share first.
func shortenChange(oldText, newText string) (string, string) {
	if max(len(oldText), len(newText)) <= maxPreviewValueBytes {
		return oldText, newText
	}
	if removed, added := omitSharedItems(oldText, newText), omitSharedItems(newText, oldText); removed != added {
		oldText, newText = removed, added
	}

	const contextBytes = 100
	shared := 0
	for shared < min(len(oldText), len(newText)) && oldText[shared] == newText[shared] {
		shared++
	}
	shorten := func(text string) string {
		if shared > contextBytes {
			text = "…" + strings.ToValidUTF8(text[shared-contextBytes:], "")
		}
		return plain.Truncate(text, maxPreviewValueBytes)
	}
	return shorten(oldText), shorten(newText)
}

// omitSharedItems replaces each series of comma-separated items that the other list has too with an ellipsis.
func omitSharedItems(list, other string) string {
	const punctuation = `[]" `
	isShared := map[string]bool{}
	for item := range strings.SplitSeq(other, ",") {
		isShared[strings.Trim(item, punctuation)] = true
	}
	items := strings.Split(list, ",")
	for i, item := range items {
		if isShared[strings.Trim(item, punctuation)] {
			items[i] = "…"
		}
	}
	return strings.Join(slices.Compact(items), ",")
}

// encodeValue returns a decoded JSON value as JSON, or "" for nil.
func encodeValue(value any) string {
	if value == nil {
		return ""
	}
	text, _ := plain.JSON(value) // it came from JSON
	return string(text)
}
