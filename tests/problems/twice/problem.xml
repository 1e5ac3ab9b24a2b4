<?xml version="1.0" encoding="utf-8"?>
<problem short-name="twice">
  <names><name language="german" value="Doppelt"/><name language="english" value="Ask &amp; double"/></names>
  <judging input-file="" output-file="">
    <testset name="tests">
      <time-limit>1500</time-limit>
      <memory-limit>268435456</memory-limit>
      <test-count>3</test-count>
      <input-path-pattern>tests/%02d</input-path-pattern>
      <answer-path-pattern>tests/%02d.a</answer-path-pattern>
      <tests>
        <test group="small" points="7.5" sample="true"/>
        <test group="small" points="22.5"/>
        <test group="large" points="70"/>
      </tests>
      <groups>
        <group name="small" points-policy="each-test"/>
        <group name="large" points-policy="complete-group">
          <dependencies><dependency group="small"/></dependencies>
        </group>
      </groups>
    </testset>
  </judging>
  <assets>
    <checker type="testlib"><source path="files/check.cpp" type="cpp.g++17"/></checker>
    <interactor><source path="files/interactor.cpp" type="cpp.g++17"/></interactor>
    <validators><validator><source path="files/validator.py" type="python.3"/></validator></validators>
    <solutions>
      <solution tag="main"><source path="solutions/twice.py" type="python.3"/></solution>
      <solution tag="wrong-answer"><source path="solutions/square.py" type="python.3"/></solution>
      <solution tag="presentation-error"><source path="solutions/word.py" type="python.3"/></solution>
    </solutions>
  </assets>
</problem>
