# Start with `make run` and `make test`. `make help` lists the other targets.
SHELL        := /bin/bash
.SHELLFLAGS  := -euo pipefail -c
VERSION      := $(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
IMAGE_PREFIX ?= ghcr.io/dunlin
TARGET       := $(or $(CARGO_TARGET_DIR),target)
CARGO        ?= cargo
# Tools whose checks `make verify` skips: VERIFY_WITHOUT="deny helm".
VERIFY_WITHOUT ?=
# How long each fuzz target or soak run lasts: make fuzz SECONDS=600.
SECONDS ?= 60
# The number of simulation seeds, and the first seed: make sim SEEDS=1000 SEED=5000.
SEEDS ?= 1000
SEED ?= 1
# The number of faults to inject: make chaos FAULTS=300 SEED=7.
FAULTS ?= 300
# The workers per broker, with one soak run for each number: make soak WORKERS=2.
WORKERS ?= 1,2,32
# A directory of prebuilt binaries for sim, chaos, soak, e2e, deb and bundle: make sim BINARIES=target/debug.
BINARIES ?=
# Where chart and bundle write their archives.
DIST ?= dist
BIN     := $(or $(BINARIES),$(TARGET)/release)
RELEASE := $(if $(BINARIES),@true,$(CARGO) build --workspace --release)
# broker/build.rs tries again to build a missing console when this changes.
NODE_VERSION := $(shell node --version 2>/dev/null)
ifneq ($(NODE_VERSION),)
export DUNLIN_NODE := $(NODE_VERSION)
endif
# The user-facing binaries.
PROGRAMS := --bin mqtt-broker --bin mqtt-operator
# An unoptimised build that shares every crate with `make test`.
DEV_BUILD := $(CARGO) build --workspace --example test-features
CONSOLE := broker/console
BROWSER  = BINARIES=$(abspath $(or $(BINARIES),$(TARGET)/debug)) CHROMIUM=$${CHROMIUM:-$$(command -v chromium)}
# Runs any Cargo command through Clippy, so that rustdoc reuses the crates that Clippy has checked.
LINTED   = RUSTC_WORKSPACE_WRAPPER=clippy-driver CLIPPY_ARGS=-Dwarnings $(CARGO)
# The SDK and its example are outside the workspace.
ON_SDK   = for crate in sdk/rust examples/extension; do CARGO_TARGET_DIR=$(TARGET)/tmp/sdk $(CARGO) $(1) --manifest-path $$crate/Cargo.toml $(2); done
WASM    := wasm32-unknown-unknown
# The parts of `make verify`.
CHECKS := $(addprefix check-,format clippy sdk console without-drivers rustdoc tree compatibility licences charts workflows go)

.PHONY: $(CHECKS) check-advisories help build build-tools build-quick run kind-up kind-down example-fleet example-pipeline example-bridge example-schemas example-extension example-stream example-migration test test-full test-console screenshot test-tools test-previous test-confined test-long sim model chaos soak fuzz e2e e2e-pki bench bench-instructions bench-micro verify fix docs crds images push images-multiarch push-multiarch arm-test chart bundle deb install-test clean

help: ## list the targets
	@sed -n 's/^\([a-z0-9-]*\):.*## \(.*\)/  make \1\t\2/p' $(MAKEFILE_LIST) | expand -t 25

build: ## build the optimised broker, operator and plugin into target/release
	$(CARGO) build --workspace --release $(PROGRAMS)
	@ln -sf mqtt-operator $(TARGET)/release/kubectl-mqtt

build-tools: build ## build the optimised benchmark and test tools into target/release
	$(CARGO) build --workspace --release --bin mqtt-broker-fleet --bin mqtt-bench --bin broker-sim --bin dunlin-e2e

build-quick: ## build the unoptimised broker, operator and plugin into target/quick
	$(DEV_BUILD) $(PROGRAMS)
	@mkdir -p $(TARGET)/quick && ln -f $(addprefix $(TARGET)/debug/,$(filter-out --bin,$(PROGRAMS))) $(TARGET)/quick/
	@ln -sf mqtt-operator $(TARGET)/quick/kubectl-mqtt

run: build-quick ## run a local three-broker cluster from examples/quickstart, until Ctrl-C
	$(TARGET)/quick/mqtt-operator local up -f examples/quickstart/

kind-up: ## run the operator and examples/quickstart on a local kind cluster
	./examples/kind.sh $(VERSION) $(IMAGE_PREFIX)

kind-down: ## delete that kind cluster
	kind delete cluster --name dunlin

example-fleet: build-quick ## run a local cluster with a few hundred simulated devices, until Ctrl-C
	$(DEV_BUILD) --bin example-fleet
	@ln -f $(TARGET)/debug/example-fleet $(TARGET)/quick/
	./examples/fleet/run.sh $(TARGET)/quick

example-pipeline: ## write device messages to PostgreSQL with a rule
example-bridge: ## bridge a broker to Mosquitto
example-schemas: ## validate JSON and Protobuf payloads with schemas
example-stream: ## publish over HTTP, replay a stream and use a consumer group
example-extension: ## convert binary frames to JSON with a Rust extension
example-migration: ## import an EMQX installation, and log in with its passwords
example-pipeline example-bridge example-schemas example-extension example-stream example-migration: build-quick
	./examples/$(@:example-%=%)/run.sh $(TARGET)/quick

test: ## run the tests that need no Kubernetes cluster (SLOW=1, TIER=1, CRATE=broker-core, ONLY=word)
	./e2e/test.sh

test-full: ## run the second tier: the slowest tests, all kind scenarios, 200 simulation seeds and model scripts, rustdoc and the build without drivers
	./e2e/full.sh

test-console: $(CONSOLE)/node_modules ## test the console in Chromium against real brokers (ONLY=word)
	$(if $(BINARIES),@true,$(DEV_BUILD) $(PROGRAMS) --bin example-fleet)
	$(BROWSER) npm test --silent --prefix $(CONSOLE) -- $(if $(ONLY),--grep "$(ONLY)")

screenshot: ## update the console screenshot in the README
	PICTURE=1 $(MAKE) --no-print-directory test-console

$(CONSOLE)/node_modules: $(CONSOLE)/package-lock.json
	npm ci --silent --ignore-scripts --prefix $(CONSOLE) && touch $@

test-tools: ## download the optional test tools: MQTT clients, encoders, an OIDC provider, AssemblyScript, Kafka and the Gateway API
	./e2e/tools.sh

test-previous: ## build the previous version once, and test upgrades from it (FROM=commit)
	broker=$$(./e2e/previous.sh $(FROM)); DUNLIN_PREVIOUS_BROKER=$$broker ONLY=previous ./e2e/test.sh

test-confined: ## test the extension sandbox with the release and quick profiles
	for profile in quick release; do \
		$(CARGO) build --workspace --profile $$profile --bin mqtt-broker; \
		DUNLIN_TEST_BROKER=$(abspath $(TARGET))/$$profile/mqtt-broker CRATE=broker ONLY=confined ./e2e/test.sh; \
	done

test-long: ## run the pre-release tests: upgrades, extension sandbox, installation from git, fuzzing, chaos and arm64
	$(MAKE) test-previous
	$(MAKE) test-confined
	$(MAKE) install-test
	$(MAKE) fuzz
	$(MAKE) chaos FAULTS=30
	$(MAKE) arm-test

sim: ## simulate clusters with virtual time and seeded faults (SEEDS=1000 SEED=1)
	$(RELEASE) --bin broker-sim
	$(BIN)/broker-sim --seed $(SEED) --seeds $(SEEDS) --jobs $$(nproc)

model: ## compare simulated clusters with the reference model of one broker (SEEDS=1000 SEED=1)
	$(RELEASE) --bin broker-sim
	$(BIN)/broker-sim --model --seed $(SEED) --seeds $(SEEDS) --jobs $$(nproc)

chaos: ## partition and kill real brokers, and check message delivery (FAULTS=300 SEED=1)
	$(RELEASE) --bin mqtt-broker --bin dunlin-e2e
	$(BIN)/dunlin-e2e chaos --binaries $(BIN) --faults $(FAULTS) --seed $(SEED)

soak: ## run the production guide's cluster with careless clients, and check that the others lose nothing (SECONDS=60 WORKERS=1,2,32 SEED=1 ONLY=stalled MEMORY=1024)
	$(RELEASE) --bin mqtt-broker --bin mqtt-operator --bin dunlin-e2e
	$(BIN)/dunlin-e2e soak --binaries $(BIN) --seconds $(SECONDS) --workers $(WORKERS) --seed $(SEED) $(if $(ONLY),--only $(ONLY)) $(if $(MEMORY),--memory $(MEMORY))

fuzz: ## run each fuzz target for a minute (SECONDS=600), two at a time
	FUZZ_SECONDS=$(SECONDS) ./e2e/fuzz/fuzz.sh

e2e: ## run the end-to-end tests on kind: images, chart, Debian package, upgrade under traffic, node loss
	./e2e/kind.sh

e2e-pki: ## run the cert-manager scenario on kind; E2E_ADDONS=COMMAND must install cert-manager and an ACME server
	@[ -n "$${E2E_ADDONS:-}" ] || { echo "set E2E_ADDONS to a command that installs cert-manager and step-ca: see CONTRIBUTING.md" >&2; exit 1; }
	E2E_ONLY=cert-manager ./e2e/kind.sh

install-test: ## install the binaries from the last commit, and run a cluster with them
	./e2e/install/git.sh

bench: build-tools ## run the benchmarks: CPU per message compared with Mosquitto, cluster overhead, failover, ACL propagation
	./e2e/bench.sh

bench-instructions: ## compare instructions per message and connection with the previous version (BESIDE=commit)
	./e2e/instructions.sh $(BESIDE)

bench-micro: ## run the codec, topic matching and ACL microbenchmarks (filter with ARGS='-- decode')
	$(CARGO) bench --package broker-core --bench micro $(ARGS)

verify: ## read-only checks: format, lints, docs, layers, conformance, compatibility, licences, advisories, generated files
	@./xtask/verify-tools.sh $(VERIFY_WITHOUT)
	@$(MAKE) --no-print-directory $(filter-out $(VERIFY_WITHOUT:deny=check-licences) $(VERIFY_WITHOUT:helm=check-charts) $(VERIFY_WITHOUT:npm=check-console),$(CHECKS))
ifeq ($(filter machete,$(VERIFY_WITHOUT)),)
	@if command -v cargo-machete >/dev/null; then $(CARGO) machete; \
	else echo "cargo-machete is not installed: unused dependencies were not checked (cargo install --locked cargo-machete)"; fi
endif

check-format:
	$(CARGO) fmt --all --check
	$(call ON_SDK,fmt,--check)
check-clippy: check-sdk
	$(LINTED) check --quiet --workspace --all-targets
check-sdk:
	$(call ON_SDK,clippy,--quiet --all-targets -- -D warnings)
	@if [ -d "$$(rustc --print target-libdir --target $(WASM))" ]; then $(call ON_SDK,clippy,--quiet --target $(WASM) -- -D warnings); \
	else echo "Rust lacks the target $(WASM): the SDK's imports were not checked"; fi
check-console: $(CONSOLE)/node_modules
	npm run --silent check --prefix $(CONSOLE)
# In a workspace build, the simulation crate would re-enable the drivers.
check-without-drivers:
	$(CARGO) clippy --quiet --package broker --no-default-features -- -D warnings
# With --examples, Cargo resolves the test features and recompiles no library.
check-rustdoc:
	RUSTDOC=$(CURDIR)/xtask/rustdoc-alone.sh RUSTDOCFLAGS="-D warnings" $(LINTED) doc --quiet --workspace --no-deps --lib --examples $(PROGRAMS) --bin dunlin-e2e --bin xtask --bin run-tests
check-tree:
	$(DEV_BUILD) --quiet --bin xtask $(PROGRAMS)
	$(TARGET)/debug/xtask tidy
	$(TARGET)/debug/xtask conformance
	$(TARGET)/debug/xtask crds --check
	$(TARGET)/debug/xtask reference --check
# It reads the generated files, which check-tree compares with the code.
check-compatibility:
	./xtask/compatibility.sh
check-licences:
	$(CARGO) fetch --quiet --locked
	$(CARGO) deny --offline check licenses bans sources $$(./xtask/verify-tools.sh advisories)
# Not a part of `make verify`, because it downloads the advisory database.
check-advisories:
	$(CARGO) deny --locked check advisories
check-charts:
	./charts/golden.sh --check
check-workflows:
	@if command -v actionlint >/dev/null; then actionlint; else echo "actionlint is not installed: .github was not checked"; fi
check-go:
	@if command -v go >/dev/null; then cd examples/extension-login && ! gofmt -d . | grep . && GOOS=wasip1 GOARCH=wasm go vet -trimpath; \
	else echo "go is not installed: examples/extension-login was not checked"; fi

fix: ## format the code and regenerate the generated files
	$(CARGO) fmt --all
	$(call ON_SDK,fmt)
	$(DEV_BUILD) --bin xtask $(PROGRAMS)
	$(TARGET)/debug/xtask crds
	$(TARGET)/debug/xtask reference
	@if command -v helm >/dev/null; then ./charts/golden.sh; fi
	@if [ -d $(CONSOLE)/node_modules ]; then npm run --silent fix --prefix $(CONSOLE); fi

docs: ## build the manual as a searchable site in target/docs/book
	./docs/build.sh $(TARGET)/docs

crds: ## write the CRDs in crds/ and in the chart from the Rust types
	$(CARGO) xtask crds

images: ## build both images from the release binaries (VERSION=… sets another version without recompiling)
	$(CARGO) build --workspace --release $(PROGRAMS)
	./images/build.sh $(TARGET)/release/mqtt-broker $(IMAGE_PREFIX)/mqtt-broker:$(VERSION)
	./images/build.sh $(TARGET)/release/mqtt-operator $(IMAGE_PREFIX)/mqtt-operator:$(VERSION)

push: images ## push both images to IMAGE_PREFIX
	docker push $(IMAGE_PREFIX)/mqtt-broker:$(VERSION)
	docker push $(IMAGE_PREFIX)/mqtt-operator:$(VERSION)

images-multiarch: ## build both images for amd64 and arm64, with an SBOM, into dist/images
	./images/index.sh $(VERSION)

push-multiarch: ## push the multi-architecture images to IMAGE_PREFIX
	./images/index.sh $(VERSION) $(IMAGE_PREFIX)

arm-test: images-multiarch ## send a message through the arm64 broker under QEMU
	./e2e/install/arm.sh

chart: ## package the Helm chart and CRDs into dist/
	helm package charts/mqtt-operator --version $(VERSION) --app-version $(VERSION) --destination "$(DIST)"

bundle: ## write the images, chart, CRDs, plugin, SBOMs and checksums for an air-gapped installation into dist/
	$(RELEASE) $(PROGRAMS)
	./images/bundle.sh $(VERSION) $(BIN) "$(DIST)"

deb: ## build the broker's Debian package into dist/, with the version in Cargo.toml
	@$(CARGO) deb --version >/dev/null 2>&1 || { echo "make deb needs cargo-deb: cargo install --locked cargo-deb" >&2; exit 1; }
	$(RELEASE) --bin mqtt-broker
	./images/has-console.sh $(BIN)/mqtt-broker
	mkdir -p dist
	install -D $(BIN)/mqtt-broker $(TARGET)/deb/release/mqtt-broker
	@# dpkg-shlibdeps must find the distribution's libgcc, also if another GCC has installed its own.
	package=$$(LD_LIBRARY_PATH=/lib/$$(dpkg-architecture --query DEB_HOST_MULTIARCH) CARGO_TARGET_DIR=$(TARGET)/deb \
		$(CARGO) deb --package broker --no-build $(if $(filter %/debug,$(BINARIES)),--fast) --output dist/); \
	[[ $$(dpkg-deb --field "$$package" Depends) = *libc6* ]] || { rm "$$package"; echo "the package declares no libraries: see the warning above" >&2; exit 1; }

clean: ## remove the build output
	$(CARGO) clean
