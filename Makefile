# Short names for the commands that CONTRIBUTING.md describes.
.PHONY: build dev test check full

build:
	go build ./cmd/lockstep

dev:
	go run ./cmd/lockstep dev

test:
	go test ./...

check:
	bash .ci/run

full:
	bash .ci/full
