// Package compose tests the container images and docker-compose.yml. It runs the unmodified Compose file on a
// real Docker engine, kills and partitions containers, and restores from the archive in the S3 container.
//
// No image is pulled. The Dockerfile's compile stages are replaced with binaries built on this machine, and its
// other stages are used as they are. By default the test reuses the dynamically linked binaries that other
// tests build, on a base image with this machine's C library. With LSNODE_LONG=1 it builds static binaries with
// deploy/build-static.sh and uses the scratch image.
//
// In the long tier, it also runs the containers of the Kamal and Kubernetes examples in docs/examples, and those
// of docs/one-container.md. Their base images are assembled from this machine's Ruby and Python.
//
// TestOverride, also in the long tier, follows docs/compose.md on hosts that each have their own Docker engine.
// It needs root, and downloads Compose, ntfy and Syncthing from Debian 13 without installing them.
//
// The tests are skipped in the default tier, or if Docker or Docker Compose is unavailable.
//
// # What TestOverride covers
//
// Each site starts with data and without lsnode. It goes through backups, switchovers, a host's crash, upgrades, a
// recovery and the way back, and must keep every confirmed message. Two of the images also run with Syncthing, where
// every confirmed attachment must download after each of ten switchovers under load. One also runs with "cap_drop:
// [ALL]" and a daemon.
//
// # What TestOneContainer covers
//
// The test runs the three supported setups. Each goes through twenty deploys under write load with 10 s to stop,
// including migrations, broken releases and one-off commands. Every confirmed row must be on the site and in a
// restore.
package compose
