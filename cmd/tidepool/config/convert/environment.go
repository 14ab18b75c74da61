package convert

import (
	"bytes"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/tidepool-oci/tidepool/cache/base/textfile"
)

// environment has distribution's environment variables by name. No error may quote a value, which could be a password.
type environment map[string]string

// errIncomplete says what is wrong with the input, and how to get the right one.
func errIncomplete(problem string) error {
	return fmt.Errorf(`%s; pass its environment and its file together, as docs/moving.md describes: docker exec registry sh -c `+
		`'cat /proc/1/environ "$(tr "\0" "\n" </proc/1/cmdline | tail -n 1)"' | tidepool config import -`, problem)
}

var (
	// environEntry matches a variable in /proc/PID/environ. Only NUL ends it, because a value may have several lines.
	environEntry = regexp.MustCompile(`\w=[^\x00]*\x00`)

	// hiddenVariable matches a variable that other text precedes. Overlooking it could drop a restriction.
	hiddenVariable = regexp.MustCompile(`[\s\x{feff}]REGISTRY_\w+=`)

	// settingVariable matches the names that distribution reads. It ignores others, such as Kubernetes' REGISTRY_PORT.
	settingVariable = regexp.MustCompile(`^REGISTRY_((AUTH|CATALOG|COMPATIBILITY|HEALTH|HTTP|LOG|MIDDLEWARE|NOTIFICATIONS|POLICY|PROXY|` +
		`REDIS|REPORTING|STORAGE|TAGS|VALIDATION)(_.+)?)$`)

	// libraryVariable matches the names that the HTTP, TLS and AWS libraries of both programs read.
	libraryVariable = regexp.MustCompile(`^((?i:HTTPS?_PROXY|NO_PROXY)|SSL_CERT_(FILE|DIR)|AWS_\w+)$`)
)

// cutEnvironment separates a leading /proc/PID/environ from the file that follows it, and decodes the file. Without one, env is nil.
func cutEnvironment(input []byte) (env environment, text []byte, err error) {
	if text, err = textfile.Decode(input); err == nil || !environEntry.Match(input) { // UTF-16 has NUL bytes too
		return nil, text, err
	}
	end := bytes.LastIndexByte(input, 0)
	if hiddenVariable.Match(input[:end]) {
		return nil, nil, errIncomplete("distribution's environment variables are mixed with other text")
	}
	env = environment{}
	for entry := range strings.SplitSeq(string(input[:end]), "\x00") {
		name, value, _ := strings.Cut(entry, "=")
		env[name] = value
	}
	text, err = textfile.Decode(input[end+1:])
	return env, text, err
}

// override applies the variables to the file's values as distribution does: REGISTRY_A_B replaces all of a.b, and its value is YAML.
func (env environment) override(s values) error {
	if env != nil && s["version"] == "" {
		return errIncomplete("distribution's file, which begins with version:, does not follow its environment variables")
	}
	for _, name := range slices.Sorted(maps.Keys(env)) { // REGISTRY_AUTH comes before REGISTRY_AUTH_HTPASSWD_PATH
		match := settingVariable.FindStringSubmatch(name)
		if match == nil {
			continue
		}
		path := strings.ToLower(strings.ReplaceAll(match[1], "_", "."))
		if driver := s["storage"]; driver != "" { // the short form, which a variable for another key of storage must not erase
			s["storage."+driver] = ""
		}
		maps.DeleteFunc(s, func(key, _ string) bool {
			return strings.HasPrefix(key+".", path+".") || strings.HasPrefix(path, key+".")
		})
		if s.parse(path, []byte(env[name])) != nil {
			return fmt.Errorf("the value of %s is not valid YAML: correct it, or remove the variable", name)
		}
	}
	return nil
}

// noteVariables names the variables that tidepool needs in its own environment.
func (d *document) noteVariables(env environment) {
	isUnneeded := func(name string) bool { return env[name] == "" || !libraryVariable.MatchString(name) }
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(env)), isUnneeded)
	if len(names) > 0 {
		d.note("copy these variables to tidepool's environment, with this host's paths, as docs/service.md describes: %s", strings.Join(names, ", "))
	}
}
