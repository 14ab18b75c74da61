package transfer

import (
	"os"
	"path/filepath"

	"github.com/tidepool-oci/tidepool/cache/base/system"
)

// writeOutput replaces a regular file atomically. It writes through a link, a device or a pipe, which a rename would destroy.
func writeOutput(file string, text []byte) error {
	switch info, err := os.Stat(file); {
	case err == nil && isStdout(info): // with an offset of its own, the command's other output would overwrite it
		_, err = os.Stdout.Write(text)
		return err
	case err == nil && !info.Mode().IsRegular():
		return os.WriteFile(file, text, 0o644)
	}
	return system.ReplaceFile(followLinks(file), text, 0o644, nil)
}

func isStdout(file os.FileInfo) bool {
	stdout, err := os.Stdout.Stat()
	return err == nil && os.SameFile(file, stdout)
}

// followLinks returns the file that a symbolic link leads to, even if it does not exist yet. Other names stay as they are.
func followLinks(file string) string {
	for range 40 { // as many as Linux follows
		target, err := os.Readlink(file)
		if err != nil {
			break
		}
		if dir, _ := filepath.Split(file); !filepath.IsAbs(target) {
			target = dir + target // Join would resolve .. without regard to links
		}
		file = target
	}
	return file
}
