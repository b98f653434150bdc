.PHONY: check bundle install

MVN := mvn --batch-mode --quiet
SOURCES := pom.xml $(shell find src ../contract/proto/dtkv -type f)
EXAMPLES := $(wildcard ../examples/java/src/main/java/example/*.java)

check: target/programs.jar
	$(MVN) checkstyle:check surefire:test

# Puts the library into the local Maven repository.
install:
	$(MVN) install -Dmaven.test.skip

# Fills OUT for the tests in e2e.
bundle: target/programs.jar
	$(if $(OUT),,$(error set OUT to a directory))
	mkdir -p "$(OUT)/lib" "$(OUT)/dist"
	cp target/*.jar target/dependency/*.jar "$(OUT)/lib"
	cp target/dtkv-client-*.jar pom.xml "$(OUT)/dist"

target/packaged: $(SOURCES)
	rm -rf target/*.jar target/dependency
	$(MVN) package dependency:copy-dependencies -DskipTests
	touch $@

# The examples, and the driver of the scenario.
target/programs.jar: target/packaged $(EXAMPLES)
	javac -J-XX:TieredStopAtLevel=1 --release 17 -Xlint:all -Werror -cp 'target/classes:target/dependency/*' \
	  -d target/examples $(EXAMPLES)
	jar --create --file $@ -C target/examples . -C target/test-classes driver
