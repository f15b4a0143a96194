<?xml version="1.0" encoding="UTF-8"?>
<!-- SPDX-License-Identifier: Apache-2.0 -->
<!-- S3Proxy and its libraries: see tests/servers/s3proxy.py. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>zcache.test</groupId><artifactId>s3proxy</artifactId><version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <!-- Pinned, because Maven would choose an older version that the other Jackson modules cannot use. -->
    <dependency><groupId>com.fasterxml.jackson.core</groupId><artifactId>jackson-annotations</artifactId><version>2.22</version></dependency>
    <dependency><groupId>org.gaul</groupId><artifactId>s3proxy</artifactId><version>4.1.0</version></dependency>
  </dependencies>
</project>
