package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
)

// unknownCommandError matches kong's error for an unknown command and captures the command. It does not
// match if the error already has a suggestion.
var unknownCommandError = lazyregexp.New(`^unexpected argument (\S+)$`)

// mistypedCommand matches kong's error for an unknown command, with or without a suggestion.
var mistypedCommand = lazyregexp.New(`^unexpected argument ([^\s,]+)`)

// joinOnlyFlag matches kong's error for a flag that shows the intent to run "lsnode join".
var joinOnlyFlag = lazyregexp.New(`^unknown flag --(peers?|join|bootstrap-expect|witness)\b`)

// unknownFlag matches kong's error for an unknown flag, and captures the flag's name.
var unknownFlag = lazyregexp.New(`^unknown flag --([a-z-]+)`)

// suggest adds a hint to kong's error for an unknown command or a misplaced flag. The hint is usually the lsnode
// command with the same meaning or a similar spelling.
func suggest(err error, model *kong.Application, at *kong.ParseError) error {
	if flag := joinOnlyFlag.FindString(err.Error()); flag != "" && at != nil && at.Context != nil && commandOf(at.Context) == "run" {
		return fmt.Errorf(`%s; to form a cluster with other nodes, use "lsnode join" instead of "lsnode run"`, flag)
	}
	if flag := unknownFlag.FindStringSubmatch(err.Error()); flag != nil && at != nil && at.Context != nil {
		if n := cmp.Or(at.Context.Selected(), model.Node); len(n.Children) > 0 && slices.Contains(settingNames(), flag[1]) {
			return fmt.Errorf("%s; put flags after the command, as in \"%s COMMAND --%s\"", flag[0], n.FullPath(), flag[1])
		}
	}
	if word := mistypedCommand.FindStringSubmatch(err.Error()); word != nil && at != nil && at.Context != nil {
		switch command := commandOf(at.Context); {
		case command == "switchover":
			return fmt.Errorf("%w; to choose the new primary, pass --to %s", err, word[1])
		case word[1] == "reload" && (command == "" || command == "config"):
			return errors.New(`unknown command "reload"; run "systemctl reload lsnode", or send the node SIGHUP`)
		}
	}
	if word := mistypedCommand.FindStringSubmatch(err.Error()); word != nil && synonyms[word[1]] != "" &&
		(at == nil || at.Context == nil || at.Context.Selected() == nil) {
		return fmt.Errorf("unknown command %q; did you mean %q?", word[1], synonyms[word[1]])
	}
	word := unknownCommandError.FindStringSubmatch(err.Error())
	if word == nil {
		return err
	}
	node := model.Node
	if at != nil && at.Context != nil && at.Context.Selected() != nil {
		node = at.Context.Selected()
	}
	var known []string
	for _, child := range node.Children {
		if !child.Hidden {
			known = append(known, child.Name)
		}
	}
	return fmt.Errorf("%w%s", err, didYouMean(word[1], known))
}

// didYouMean returns a "did you mean" suffix for an error about an unknown word, or "" if no known word is
// similar. Unless the word is one typo away from a known one, it prefers those that only add a prefix, such as
// "archive-retention" for "retention".
func didYouMean(word string, known []string) string {
	near := nearest(word, known)
	prefixed := slices.DeleteFunc(slices.Clone(known), func(k string) bool { return !strings.HasSuffix(k, "-"+word) })
	if len(prefixed) > 0 && editDistance(normalize(word), normalize(near)) > 1 {
		return `; did you mean "` + strings.Join(prefixed, `" or "`) + `"?`
	}
	if near != "" {
		return fmt.Sprintf("; did you mean %q?", near)
	}
	return ""
}

// nearest returns the known word with the smallest edit distance to word, ignoring case, hyphens and
// underscores. It returns "" if every distance exceeds a third of word's length, rounded up.
func nearest(word string, known []string) string {
	best, bestDistance := "", (len(word)+2)/3+1
	for _, k := range known {
		if d := editDistance(normalize(word), normalize(k)); d < bestDistance {
			best, bestDistance = k, d
		}
	}
	return best
}

// normalize lowercases s and removes underscores and hyphens, which users often mix up.
func normalize(s string) string {
	return strings.NewReplacer("_", "", "-", "").Replace(strings.ToLower(s))
}

// editDistance returns the Levenshtein distance between a and b, in bytes.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			replace := diagonal
			if a[i] != b[j] {
				replace++
			}
			diagonal = row[j+1]
			row[j+1] = min(row[j]+1, row[j+1]+1, replace)
		}
	}
	return row[len(b)]
}
