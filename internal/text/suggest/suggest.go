// Package suggest finds the names that a user may have meant, for "did you mean" hints. It starts no goroutines.
package suggest

import (
	"maps"
	"slices"
	"strings"
)

const (
	maxSuggestions = 3
	// maxWordBytes is the length of the longest input for which similar spellings are suggested.
	maxWordBytes = 64
)

// Nearest returns the names that are most similar to the user's input, ignoring case. The result is empty if all names
// are too different. Besides typos, it allows for an incomplete name ("we" finds "web1") and an extra domain
// ("web1.example.org" finds "web1").
func Nearest(input string, names []string) (best []string) {
	if input == "" || len(input) > maxWordBytes {
		return nil
	}
	input = strings.ToLower(input)

	// Allow one typo for every three characters.
	maxDistance := max(1, len([]rune(input))/3)
	bestDistance := maxDistance
	for _, name := range names {
		lowerName := strings.ToLower(name)
		dist := editDistance(input, lowerName, bestDistance)
		// An incomplete name or an extra domain is always close enough, but a smaller typo still wins.
		if strings.HasPrefix(lowerName, input) || strings.HasPrefix(input, lowerName+".") {
			dist = min(dist, maxDistance)
		}
		if dist < bestDistance {
			best = nil
			bestDistance = dist
		}
		if dist == bestDistance {
			best = append(best, name)
		}
	}
	return sortAndLimit(best)
}

// Similar suggests job or machine names for a mistyped or partial input. It tries three searches in order, and stops at
// the first that finds anything:
//   - Names with a similar spelling (see [Nearest]).
//   - Names that contain the input ("dump" finds "nightly_dump").
//   - Names with a similar spelling before the first dot ("db07" finds "db-07.example.net").
func Similar(input string, names []string) []string {
	if input == "" {
		return nil
	}
	if nearest := Nearest(input, names); len(nearest) > 0 {
		return nearest
	}
	if containing := namesContaining(input, names); len(containing) > 0 {
		return sortAndLimit(containing)
	}
	return sortAndLimit(nearestWithoutDomain(input, names))
}

// namesContaining returns the names that contain input, ignoring case.
func namesContaining(input string, names []string) (found []string) {
	input = strings.ToLower(input)
	for _, name := range names {
		if strings.Contains(strings.ToLower(name), input) {
			found = append(found, name)
		}
	}
	return found
}

// nearestWithoutDomain is like Nearest, but compares "web1.example.com" as just "web1". It ignores candidate names that
// have no domain.
func nearestWithoutDomain(input string, names []string) (found []string) {
	namesByHost := map[string][]string{}
	for _, name := range names {
		if host, _, hasDomain := strings.Cut(name, "."); hasDomain {
			namesByHost[host] = append(namesByHost[host], name)
		}
	}

	inputHost, _, _ := strings.Cut(input, ".")
	hosts := slices.Collect(maps.Keys(namesByHost))
	for _, host := range Nearest(inputHost, hosts) {
		found = append(found, namesByHost[host]...)
	}
	return found
}

// sortAndLimit sorts names in place, and returns at most maxSuggestions of them.
func sortAndLimit(names []string) []string {
	slices.Sort(names)
	return names[:min(len(names), maxSuggestions)]
}

// DidYouMean returns "did you mean …?" with the names nearest to word, or "" if there are none.
func DidYouMean(word string, names []string) string { return FormatDidYouMean(Nearest(word, names)) }

// FormatDidYouMean returns "did you mean …?" with the suggestions, or "" if there are none.
func FormatDidYouMean(suggestions []string) string {
	if len(suggestions) == 0 {
		return ""
	}
	return "did you mean " + strings.Join(suggestions, ", ") + "?"
}

// editDistance returns the number of edits needed to turn one string into the other (the optimal string alignment
// distance). An edit inserts, deletes or replaces a character, or swaps two adjacent ones. If the distance exceeds
// maxDistance, the result may be any number above maxDistance.
func editDistance(a, b string, maxDistance int) int {
	from, to := []rune(a), []rune(b)
	if lengthDiff := max(len(from)-len(to), len(to)-len(from)); lengthDiff > maxDistance {
		return lengthDiff
	}

	// Fill a table row by row. In row i, column j is the distance from the first i characters of a to the first j of b.
	// Only the last three rows are kept.
	twoRowsAgo := make([]int, len(to)+1)
	previousRow := make([]int, len(to)+1)
	row := make([]int, len(to)+1)
	for j := range previousRow {
		previousRow[j] = j
	}

	for i := 1; i <= len(from); i++ {
		row[0] = i
		for j := 1; j <= len(to); j++ {
			cost := 1
			if from[i-1] == to[j-1] {
				cost = 0
			}
			row[j] = min(previousRow[j]+1, row[j-1]+1, previousRow[j-1]+cost) // delete, insert or replace
			isSwap := i > 1 && j > 1 && from[i-1] == to[j-2] && from[i-2] == to[j-1]
			if isSwap {
				row[j] = min(row[j], twoRowsAgo[j-2]+1)
			}
		}

		// Later rows build on these two, so they can't have a smaller distance.
		if lowerBound := min(slices.Min(previousRow), slices.Min(row)); lowerBound > maxDistance {
			return lowerBound
		}
		twoRowsAgo, previousRow, row = previousRow, row, twoRowsAgo
	}
	return previousRow[len(to)]
}
