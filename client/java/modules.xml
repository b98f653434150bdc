<?xml version="1.0" encoding="UTF-8"?>
<!-- Builds the library and its module for Spring Boot in one run. It is not published. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>dev.dtkv</groupId>
  <artifactId>modules</artifactId>
  <version>1</version>
  <packaging>pom</packaging>

  <modules>
    <module>pom.xml</module>
    <module>spring-boot</module>
  </modules>

  <build>
    <plugins>
      <plugin>
        <artifactId>maven-install-plugin</artifactId>
        <version>3.2.0</version>
        <configuration><skip>true</skip></configuration>
      </plugin>
    </plugins>
  </build>
</project>
