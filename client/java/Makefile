.PHONY: check bundle install

MVN := mvn --batch-mode --quiet
SOURCES := pom.xml spring-boot/pom.xml $(shell find .mvn src spring-boot/src ../contract/proto/dtkv -type f)
EXAMPLES := $(wildcard ../examples/java/src/main/java/example/*.java)
EXAMPLE_TESTS := $(wildcard ../examples/java/src/test/java/example/*.java)
JUNIT_VERSION = $(shell sed -n 's|.*<junit.version>\(.*\)</junit.version>|\1|p' ../examples/java/pom.xml)
JAVAC := javac -J-XX:TieredStopAtLevel=1 --release 17 -Xlint:all -Werror

check: target/programs.jar
	$(MVN) checkstyle:check surefire:test

# Puts the library and its module for Spring Boot into the local Maven repository.
install:
	$(MVN) --file modules.xml install -Dmaven.test.skip

# Fills OUT for the tests in e2e: `dist` with what is published, `lib` with what programs need to run,
# and `testing` with the tests of the examples and JUnit.
bundle: target/programs.jar target/example-tests.jar
	$(if $(OUT),,$(error set OUT to a directory))
	mkdir -p "$(OUT)/lib" "$(OUT)/testing" "$(OUT)/dist/spring-boot"
	cp target/dtkv-client-*.jar pom.xml "$(OUT)/dist"
	cp spring-boot/target/*.jar spring-boot/pom.xml "$(OUT)/dist/spring-boot"
	cp target/programs.jar target/dtkv-client-*[0-9].jar target/dependency/*.jar "$(OUT)/lib"
	cp target/example-tests.jar target/junit/*.jar "$(OUT)/testing"

# The second run of Maven does not see .mvn, so it copies the versions that users get.
target/packaged: $(SOURCES)
	rm -rf target/*.jar target/dependency spring-boot/target/*.jar
	$(MVN) --file modules.xml package -DskipTests
	MAVEN_BASEDIR=$(CURDIR)/target $(MVN) dependency:copy-dependencies
	touch $@

# The examples, and the driver of the scenario.
target/programs.jar: target/packaged $(EXAMPLES)
	$(JAVAC) -cp 'target/classes:target/dependency/*' -d target/examples $(EXAMPLES)
	jar --create --file $@ -C target/examples . -C target/test-classes driver

# JUnit's console launcher runs these tests without Maven.
target/example-tests.jar: target/programs.jar ../examples/java/pom.xml $(EXAMPLE_TESTS)
	rm -rf target/junit target/example-tests
	$(MVN) dependency:copy -DoutputDirectory=target/junit \
	  -Dartifact=org.junit.platform:junit-platform-console-standalone:$(JUNIT_VERSION)
	$(JAVAC) -cp 'target/examples:target/classes:target/dependency/*:target/junit/*' \
	  -d target/example-tests $(EXAMPLE_TESTS)
	jar --create --file $@ -C target/example-tests .
